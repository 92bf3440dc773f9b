package printer

import (
	"os"

	"limpet/internal/shell"
)

// ForUser returns a line of commands as the user must type it: with sudo, if this program was started with sudo.
func ForUser(commands string) string {
	if os.Getenv("SUDO_USER") == "" {
		return commands
	}
	return shell.WithSudo(commands)
}
