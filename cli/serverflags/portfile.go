package serverflags

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"go.yaml.in/yaml/v3"
)

// PortFile returns the file in which a first installation repeats the settings of its client port. A tool that replaces
// the configuration file knows nothing of these settings, and would otherwise open the port to every user.
func PortFile(configFile string) string { return configFile + ".client-port" }

// portKey is the key with which a configuration file chooses its own port.
const portKey = "listen-client-urls"

// portValues returns the values of PortFile that a configuration file lacks; none if that chooses its own port.
func portValues(configFile string, own map[string]yaml.Node) (map[string]yaml.Node, error) {
	if urls := own[portKey]; hasValue(&urls) {
		return nil, nil
	}

	file := PortFile(configFile)
	data, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var port map[string]yaml.Node
	err = yaml.Unmarshal(data, &port)
	if urls := port[portKey]; err != nil || !hasValue(&urls) {
		return nil, fmt.Errorf("%s is damaged, so the client port is unknown: set listen-client-urls", file)
	}

	maps.DeleteFunc(port, func(key string, _ yaml.Node) bool { return hasValue(new(own[key])) })
	return port, nil
}

// keepPortValues copies the values of PortFile that apply into the document, before that chooses its own port.
// Otherwise a new address would also end the need for certificates.
func (d *Document) keepPortValues() {
	if d.source == nil { // PortFile is left from an earlier installation
		return
	}

	own, _ := d.values(func(string) {}) // Check reports the faults
	port, _ := portValues(d.file, own)  // the new URLs replace a damaged file
	delete(port, portKey)
	for _, key := range slices.Sorted(maps.Keys(port)) {
		d.Set(key, PlainNode(port[key].Value))
	}
}
