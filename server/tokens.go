package server

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"limpet/server/clientport"
	"limpet/server/datadir"
	"limpet/textfile"
	"limpet/trust"
)

// hasToken reports whether this member has a token, or gets one when it starts. Then members speak TLS, and
// gossip is encrypted.
func (c *startConfig) hasToken() bool {
	return c.Token != "" || c.TokenFile != "" || c.hasTokenFile || c.makesToken()
}

// makesToken reports whether this start makes a token: the member founds a cluster alone, and no operator has
// said how its members will speak.
func (c *startConfig) makesToken() bool {
	if len(c.initialMembers) > 1 || c.InitialClusterState == "existing" || c.BootstrapExpect > 1 || len(c.Join) > 0 || c.Discover || c.SRVDomain != "" {
		return false
	}
	urls := c.explicitPeerURLs()
	isPlain := func(u string) bool { return strings.HasPrefix(u, "http:") }
	if slices.ContainsFunc(urls, isPlain) || (c.PeerTLS.Cert != "" || c.PeerAutoTLS) && len(urls) > 0 {
		return false
	}
	return c.isNew() || c.identityErr == nil && (c.identity.ClusterID == "" || c.identity.Fresh) && !c.identity.Rejoin
}

// readTokens finds the cluster's tokens: the stored ones, unless an operator gives another, or a new one if
// makesToken. It writes nothing. It leaves tokens and keyring nil if there are none.
func (c *startConfig) readTokens(log *slog.Logger) error {
	given, err := c.givenToken(log)
	if err != nil {
		return err
	}
	stored, err := datadir.ReadTokens(c.DataDir)
	switch {
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return err
	case err == nil:
		warnOfReadableToken(datadir.TokenFile(c.DataDir), log)
		c.tokens = stored
		if given != nil {
			c.tokens = stored.Given(*given, log)
		}
	case given != nil:
		c.tokens = datadir.NewTokens(*given)
	case c.makesToken():
		token, err := trust.ParseToken(trust.GenerateToken())
		if err != nil {
			return err
		}
		c.tokens, c.newToken = datadir.NewTokens(token), true
	case c.identityErr == nil && c.identity.Secured:
		return fmt.Errorf("the token of this member is gone: %s is missing. Give the cluster's token, from another member (limpet token show), with --token-file or LIMPET_TOKEN", datadir.TokenFile(c.DataDir))
	}
	if c.tokens != nil {
		c.keyring, err = c.tokens.Keyring()
		c.authority = c.keyring
		return err
	}
	if c.AutoTLS && c.ClientTLS.Cert == "" && clientport.FirstTLS(c.clientURLs()) != "" {
		return c.readAutoTLSSecret()
	}
	return nil
}

// givenToken returns the token that an operator gives by flag, variable or file; nil: none.
func (c *Config) givenToken(log *slog.Logger) (*trust.Token, error) {
	text := c.Token
	if c.TokenFile != "" {
		if _, err := trust.ParseToken(c.TokenFile); err == nil {
			return nil, errors.New("--token-file wants the name of a file, and got a token: give that with LIMPET_TOKEN")
		}
		data, err := textfile.Read(c.TokenFile)
		if err != nil {
			return nil, fmt.Errorf("--token-file: %w", err)
		}
		warnOfReadableToken(c.TokenFile, log)
		// It can be the token file of another data directory, whose first line is the token in use.
		text, _, _ = strings.Cut(strings.TrimSpace(string(data)), "\n")
		if text == "" {
			return nil, fmt.Errorf("--token-file: %s is empty; limpet token generate makes a token", c.TokenFile)
		}
	}
	if text == "" {
		return nil, nil
	}
	token, err := trust.ParseToken(text)
	return &token, err
}

func warnOfReadableToken(file string, log *slog.Logger) {
	if info, err := os.Stat(file); err == nil && info.Mode().Perm()&0o077 != 0 {
		log.Warn("the file with the token can be read by other users of this machine: chmod 600 it", "file", file, "mode", info.Mode().Perm().String())
	}
}

// readAutoTLSSecret sets authority for a member without a token. If there is no secret yet, it makes one in
// memory.
func (c *startConfig) readAutoTLSSecret() error {
	secret, err := datadir.ReadAutoTLSSecret(c.DataDir)
	if errors.Is(err, os.ErrNotExist) {
		secret, err = trust.ParseToken(trust.GenerateToken())
		c.autoTLSSecret = &secret
	}
	if err != nil {
		return err
	}
	c.authority, err = trust.NewKeyring(secret)
	return err
}

// storeTokens stores what readTokens has found or made, before it is used. Then it shows a new token.
func (s *Server) storeTokens() error {
	if s.cfg.tokens == nil {
		if secret := s.cfg.autoTLSSecret; secret != nil {
			if err := datadir.SaveAutoTLSSecret(s.cfg.DataDir, *secret); err != nil {
				return err
			}
			s.cfg.autoTLSSecret = nil
		}
		return s.dir.SaveStarted()
	}
	if err := s.cfg.tokens.Save(s.dir.Path()); err != nil {
		return err
	}
	if err := errors.Join(s.dir.SaveSecured(), s.dir.SaveStarted()); err != nil {
		return err
	}
	if s.cfg.newToken && s.cfg.ShowToken != nil {
		s.cfg.ShowToken(s.cfg.tokens.InUse().Reveal())
	}
	s.tokens = datadir.NewTokenStore(s.dir.Path(), s.cfg.tokens, s.cfg.keyring, s.onTokensChanged)
	return nil
}

// onTokensChanged makes everything that is encrypted between members use the new tokens. It closes the
// connections of members and clients that have a token which is no longer trusted.
func (s *Server) onTokensChanged() {
	if s.gossip != nil {
		key, more := s.tokens.GossipKeys()
		if err := s.gossip.SetKeys(key, more...); err != nil {
			s.log.Error("gossip has not taken the keys of the new token: restart this member", "error", err)
		}
	}
	if s.beacon != nil {
		key, more := s.tokens.BeaconKeys()
		if err := s.beacon.SetKeys(key, more...); err != nil {
			s.log.Error("the beacon has not taken the keys of the new token: restart this member", "error", err)
		}
	}
	s.peerPort.Renew()
	s.peerPort.Recheck()
	s.closeUntrustedClients()
}

// closeUntrustedClients closes connections of clients whose certificates come from a token that is no longer
// trusted.
func (s *Server) closeUntrustedClients() {
	if s.cfg.ClientTLS.Cert != "" || s.cfg.ClientTLS.TrustedCA != "" {
		return // the certificates of clients do not come from the token
	}
	pools := []*x509.CertPool{s.cfg.keyring.CAs(), s.cfg.keyring.BrowserCAs()}
	trusted := func(c *x509.Certificate) bool {
		return slices.ContainsFunc(pools, func(roots *x509.CertPool) bool {
			_, err := c.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
			return err == nil
		})
	}
	for _, p := range s.clientPorts() {
		p.CloseUntrusted(trusted)
	}
}
