package cli

import (
	"slices"
	"strings"
	"unsafe"

	"limpet/internal/member/settings"
	"limpet/trust"
)

// hideSecrets removes tokens and passwords from the command line in the process list. It returns a copy of args
// and overwrites the secrets in the original, which must be os.Args: Go's strings there point to the memory
// that the process list shows. If server is set, args belong to limpet server, and every word that is a token
// is removed.
func hideSecrets(args []string, server bool) []string {
	out := slices.Clone(args)
	users := false // whether the words before are etcdctl's user add
	for i, a := range args {
		users = users || a == "add" && slices.Contains(args[:i], "user")
		name, value, given := strings.Cut(strings.TrimLeft(a, "-"), "=")
		if !strings.HasPrefix(a, "-") {
			name, value = "", a
		} else if !given && i+1 < len(args) {
			i++
			value = args[i]
		}
		_, password, _ := strings.Cut(value, ":")
		isSecret := settings.Secret.AppliesTo(name) || name == "password" || name == "new-user-password" // of etcdctl
		switch {
		case isSecret, server && isToken(value): // also after a wrong flag
			password = value
		case name == "" && users, name == "user", name == "to-user", settings.HasPassword.AppliesTo(name):
		case name == "username", name == "u": // of etcdctl for v2
		default:
			continue
		}
		out[i] = strings.Clone(args[i])
		overwrite(password)
	}
	return out
}

func isToken(s string) bool {
	_, err := trust.ParseToken(s)
	return err == nil
}

// overwrite replaces the bytes of s in place. Its memory must be writable.
func overwrite(s string) {
	b := unsafe.Slice(unsafe.StringData(s), len(s))
	for i := range b {
		b[i] = 'x'
	}
}
