package witness

import (
	"cmp"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/program"
)

// PortRefusal is the fact witness-ports: why a witness with the settings in a file could not listen. It is empty if it
// could.
func PortRefusal(_ *cli.Context, file string, _ []string) (any, error) {
	stored, err := readSettings(file)
	if err != nil {
		return nil, err
	}

	var ports []program.Port
	for _, f := range witnessFlags() {
		flag, isText := f.(*cli.StringFlag)
		if !isText || !strings.HasPrefix(flag.Name, "listen-") {
			continue
		}
		if address := cmp.Or(stored.get(flag.Name), flag.Value); !strings.EqualFold(address, "off") {
			ports = append(ports, program.Port{Flag: flag.Name, Network: "tcp", Address: address})
		}
	}
	if err := program.TestPorts(ports); err != nil {
		return err.Error(), nil
	}
	return "", nil
}
