package api

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"limpet/internal/localnet"
	"limpet/raftfsm/auth"
	"limpet/raftfsm/txn"
	"limpet/sqlstore"
)

// gatewayMark is metadata that a JSON gateway adds to its calls.
const gatewayMark = "grpcgateway-accept"

// gatewayNetwork is the network of connections within the process, by net.Pipe.
const gatewayNetwork = "pipe"

// RemoteKey is the metadata with the address of the gateway's client. The last value counts.
const RemoteKey = "limpet-remote"

// callers finds the user of a request, and checks that user's permissions.
type callers struct{ *member }

func (s *member) rules() *auth.Rules { return s.cfg.Node.Rules() }

// caller returns the user of a request, from its token or its certificate. It returns the zero Caller if
// there is neither, or authentication is disabled. An invalid token is an error.
func (s callers) caller(ctx context.Context) (auth.Caller, error) {
	rules := s.rules()
	if !rules.Enabled() {
		return auth.Caller{}, nil
	}
	if user, ok := ctx.Value(directUser{}).(string); ok && user != "" {
		return auth.Caller{User: user, Revision: rules.Revision()}, nil
	}
	token := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(token) == 0 {
		token = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(token) > 0 {
		return s.tokenCaller(ctx, token[0], rules)
	}
	// The certificate of a gateway's connection belongs to the gateway.
	p, _ := peer.FromContext(ctx)
	if p == nil || len(metadata.ValueFromIncomingContext(ctx, gatewayMark)) > 0 {
		return auth.Caller{}, nil
	}
	info, _ := p.AuthInfo.(credentials.TLSInfo)
	return s.certCaller(&info.State, rules), nil
}

// tokenCaller returns the user that the token belongs to.
func (s callers) tokenCaller(ctx context.Context, token string, rules *auth.Rules) (auth.Caller, error) {
	// The log entry of the token may not be applied here yet. A wrong token can have one that never exists.
	ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout())
	defer cancel()
	return s.cfg.Login.Caller(ctx, strings.TrimPrefix(token, "Bearer "), rules)
}

// certCaller returns the user in the certificate of the client.
func (s callers) certCaller(state *tls.ConnectionState, rules *auth.Rules) auth.Caller {
	if state == nil || !s.cfg.CertUsers {
		return auth.Caller{}
	}
	for _, chain := range state.VerifiedChains {
		if len(chain) > 0 {
			return auth.Caller{User: chain[0].Subject.CommonName, Revision: rules.Revision()}
		}
	}
	return auth.Caller{}
}

// httpCaller returns the user of an HTTP request. The header Authorization can have a token.
func (s callers) httpCaller(r *http.Request, rules *auth.Rules) (auth.Caller, error) {
	if token := r.Header.Get("Authorization"); token != "" {
		return s.tokenCaller(r.Context(), token, rules)
	}
	return s.certCaller(r.TLS, rules), nil
}

// BasicCaller returns the user of a request to etcd's v2 API, from the name and password in the header
// Authorization, or from the client's certificate. It returns the zero Caller if there is neither, or
// authentication is disabled. If the password is wrong, the error is one of package auth, or
// login.ErrTooManyLogins.
func (s callers) BasicCaller(r *http.Request) (auth.Caller, error) {
	rules := s.rules()
	if !rules.Enabled() {
		return auth.Caller{}, nil
	}
	if r.Header.Get("Authorization") == "" {
		c := s.certCaller(r.TLS, rules)
		if rules.User(c.User) == nil {
			return auth.Caller{}, nil // as etcd: the certificate need not name a user
		}
		return c, nil
	}
	name, password, ok := r.BasicAuth()
	if !ok {
		return auth.Caller{}, auth.ErrFailed
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.RequestTimeout()) // it may have to wait for other logins
	defer cancel()
	from := localnet.HostOf(r.RemoteAddr)
	revision, err := s.cfg.Login.Passwords.CheckWithCache(ctx, rules, from, name, password)
	if err != nil {
		s.logFailedLogin(err, rules, name, from)
		return auth.Caller{}, err
	}
	return auth.Caller{User: name, Revision: revision}, nil
}

// logFailedLogin logs a login with a wrong password. It leaves out names without a user, since they may be
// passwords.
func (s callers) logFailedLogin(err error, rules *auth.Rules, name, from string) {
	if !errors.Is(err, auth.ErrFailed) {
		return
	}
	if rules.User(name) == nil {
		name = "(nobody's name)"
	}

	var repeated interface{ IsRepeated() bool }
	if errors.As(err, &repeated) { // the member's logger limits the repetitions of lines with an error
		s.cfg.Logger.Warn("a client repeats a wrong password", "user", name, "remote", from, "error", err)
		return
	}
	s.cfg.Logger.Warn("a login failed", "user", name, "remote", from)
}

// CertUserHTTP reports whether gRPC would take a user from the certificate of the request's client.
func (s callers) CertUserHTTP(r *http.Request) bool {
	rules := s.rules()
	return rules.Enabled() && s.certCaller(r.TLS, rules).User != ""
}

// KnownHTTP reports whether a request has a user that exists, or authentication is disabled. A certificate may have
// any name.
func (s callers) KnownHTTP(r *http.Request) bool {
	rules := s.rules()
	if !rules.Enabled() {
		return true
	}
	c, err := s.httpCaller(r, rules)
	return err == nil && rules.User(c.User) != nil
}

// MayReadHTTP returns an error of package auth or login unless the user of r may read the keys from key up to
// end. still returns an error once the permissions have changed.
func (s callers) MayReadHTTP(r *http.Request, key, end []byte) (still func() error, err error) {
	var c auth.Caller
	rules := s.rules()
	if rules.Enabled() {
		if c, err = s.httpCaller(r, rules); err != nil {
			return nil, err
		}
	}
	still = func() error {
		if c.Revision != 0 && c.Revision != s.rules().Revision() {
			return auth.ErrOldRevision
		}
		return s.rules().Known(c) // authentication may have been enabled
	}
	return still, s.rules().Read(c, key, end)
}

// RootHTTP reports whether the user of r has the role root. It returns false if authentication is disabled.
func (s callers) RootHTTP(r *http.Request) bool {
	rules := s.rules()
	if !rules.Enabled() {
		return false
	}
	c, err := s.httpCaller(r, rules)
	return err == nil && rules.Admin(c) == nil
}

// checkKnown returns an error unless the request has a user, or authentication is disabled.
func (s callers) checkKnown(ctx context.Context) error {
	return s.checkCaller(ctx, (*auth.Rules).Known)
}

// checkAdmin returns an error unless the caller has the role root, or authentication is disabled.
func (s callers) checkAdmin(ctx context.Context) error {
	return s.checkCaller(ctx, (*auth.Rules).Admin)
}

// checkCaller returns an error for the client unless may accepts the caller under the current rules.
func (s callers) checkCaller(ctx context.Context, may func(*auth.Rules, auth.Caller) error) error {
	c, err := s.caller(ctx)
	if err == nil {
		err = may(s.rules(), c)
	}
	return wireError(err)
}

// readGuarded calls read with the newest view, if admit accepts the request with the permissions of that view. If
// they change meanwhile, it returns an error, since the caller may have lost the permission.
func readGuarded[Resp any](
	ctx context.Context, s callers, request any, read func(sqlstore.View) (Resp, error),
) (Resp, error) {
	var none Resp
	c, err := s.caller(ctx)
	if err != nil {
		return none, err
	}
	for {
		v := s.cfg.Store.View()
		if err := s.admit(admission{request: request, caller: c}); err != nil {
			return none, err
		}
		resp, err := read(v)
		if errors.Is(err, txn.ErrCompacted) && v.Rev() < s.cfg.Store.Floor() {
			continue // a compaction has overtaken the view, and the client has not asked for an old revision
		}
		if c.Revision != 0 && c.Revision != s.rules().Revision() {
			if a, ok := any(resp).(*wireResponse); ok && err == nil {
				a.discard()
			}
			return none, auth.ErrOldRevision
		}
		return resp, err
	}
}

// checkLeaseKeys returns an error unless the caller may do something with all keys of a lease. may checks
// that.
func (s callers) checkLeaseKeys(
	ctx context.Context, lease int64, may func(*auth.Rules, auth.Caller, int64, auth.LeaseKeys) error,
) error {
	rules := s.rules()
	if !rules.Enabled() {
		return nil
	}
	c, err := s.caller(ctx)
	if err == nil {
		err = rules.Known(c)
	}
	if err != nil || rules.Admin(c) == nil {
		return wireError(err)
	}
	if err := may(rules, c, lease, s.cfg.Store.FirstLeaseKey); err != nil {
		return wireError(err)
	}
	// Untested: a client cannot time a change of the rules to fall within the check above.
	if rules.Revision() != s.rules().Revision() {
		return wireError(auth.ErrOldRevision)
	}
	return nil
}

// remoteHost returns the address of a request's client without the port. For requests of the gateway, that is
// the address that the gateway has added. Headers such as X-Forwarded-For are ignored, since clients can set
// them.
func remoteHost(ctx context.Context) string {
	p, _ := peer.FromContext(ctx)
	if p == nil {
		return ""
	}
	if p.Addr.Network() == gatewayNetwork {
		from := metadata.ValueFromIncomingContext(ctx, RemoteKey)
		if len(from) == 0 {
			return ""
		}
		return localnet.HostOf(from[len(from)-1])
	}
	return localnet.HostOf(p.Addr.String())
}
