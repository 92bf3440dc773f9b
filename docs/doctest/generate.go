package doctest

// docs/reference.md: flags are package cli's, metrics package server's.
//go:generate env LIMPET_UPDATE_GOLDEN=1 go test -p 1 limpet/cli limpet/server -run TestReference
