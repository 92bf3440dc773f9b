package connect

import (
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
)

func TestDefaultPort(t *testing.T) {
	for list, want := range map[string]string{
		"localhost":                "localhost:2379",
		"a:1, 10.0.0.1":            "a:1,10.0.0.1:2379",
		"::1,[::1],[::1]:1":        "[::1]:2379,[::1]:2379,[::1]:1",
		"http://a/,http://a:80":    "http://a/,http://a:80",
		"https://a":                "https://a",
		"unix://a,unix:a,unixs:/a": "unix://a,unix:a,unixs:/a",
	} {
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		flags.String("to", list, "")
		flags.Duration("timeout", time.Second, "")
		mc, err := NewRemoteClient(cli.NewContext(nil, flags, nil), "to", "")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(mc.Endpoints, ","); got != want {
			t.Errorf("%s: got %s, want %s", list, got, want)
		}
	}
}
