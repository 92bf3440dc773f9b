package server

import (
	"log/slog"

	"limpet/server/datadir"
	"limpet/trust"
)

// EraseDataDir removes the data directory of a member that does not run, and its raft log. It keeps files that limpet has not
// made, and returns their names. It returns an error, and removes nothing, if the directory belongs to another program or is in
// use.
func EraseDataDir(path string) (left []string, err error) { return datadir.Erase(path) }

// StoredToken returns the token in use of a data directory.
func StoredToken(dir string) (trust.Token, error) { return datadir.StoredToken(dir) }

// ReadTokenFile returns the token in a file, as --token-file reads it.
func ReadTokenFile(path string) (string, error) {
	token, err := (&Config{TokenFile: path}).givenToken(slog.New(slog.DiscardHandler))
	if token == nil || err != nil {
		return "", err
	}
	return token.Reveal(), nil
}

// StoredAuthority returns the secret from which the member of a data directory makes certificates: the token in use, or that of
// --auto-tls if there is no token.
func StoredAuthority(dir string) (trust.Token, error) { return datadir.StoredAuthority(dir) }
