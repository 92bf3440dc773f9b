package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"limpet/internal/disks"
	"limpet/sqlstore/wear"
	"limpet/test/testbed/sim"
)

// TestWearHasALifetimeOnlyForCards is about the text. Scripts for earlier releases need the number in JSON.
func TestWearHasALifetimeOnlyForCards(t *testing.T) {
	cleanEnv(t)
	for device, want := range map[string]bool{"mmcblk0": true, "vda": false, "": false} {
		r := &wear.Report{Total: wear.Rate{BytesPerDay: 1e9}}
		if device != "" {
			r.Device = &disks.Device{Name: device, SizeBytes: 8e9}
		}
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(r)
		}))
		defer member.Close()
		text := mustRun(t, "wear", "--endpoints", member.URL)
		data := mustRun(t, "wear", "--endpoints", member.URL, "--output", "json")
		if strings.Contains(text, " lasts ") != want || strings.Contains(data, `"life_days": null`) {
			t.Errorf("%q: want a lifetime in JSON, and in the text: %t, got\n%s\n%s", device, want, text, data)
		}
	}
}

func TestWear(t *testing.T) {
	cleanEnv(t)
	at, stop := runMember(t, filepath.Join(sim.TempDir(t), "data"))
	defer stop()
	client := connectTo(t, at)
	for _, key := range []string{"config/a", "\x1b[2J\xff/a", "\x1b[2J\xff/b"} {
		if _, err := client.Put(t.Context(), key, "v"); err != nil {
			t.Fatal(err)
		}
	}
	older := httptest.NewServer(http.NotFoundHandler())
	defer older.Close()
	for output, wants := range map[string][]string{
		"text": {"\nlog ", "\nconfig/ ", "an endurance of 1.5 TB lasts "},
		"json": {`"prefix": "config/"`, `"prefix_base64": "G1sySv8v"`, `"endurance_bytes": 1500000000000`, `"life_days": `},
	} {
		got := mustRun(t, "wear", "--endpoints", older.URL+","+at, "--endurance", "1.5TB", "--output", output)
		for _, want := range wants {
			if !strings.Contains(got, want) || strings.Contains(got, "\x1b") {
				t.Errorf("got %q, want %q and no escape character", got, want)
			}
		}
	}
	for flag, want := range map[string]string{
		"--endurance=32": "such as 32TB", "--output=yaml": "text or json", "--output=text": "not limpet",
	} {
		if _, err := limpet("wear", "--endpoints", older.URL, flag); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", flag, err, want)
		}
	}
}

func TestWearNamesThePrefixThatExplainsMost(t *testing.T) {
	cleanEnv(t)
	for _, c := range []struct {
		want, format string
		spread       int
		rival        string // gets a fifth of the writes
	}{
		{"/app/users/", "/app/users/u%d/doc", 10, "/config/flag"},
		{"/registry/events/", "/registry/events/team-%d/web", 40, "/registry/leases/kube-system/k3s"},
		{"session:", "session:%d", 100, "config/region"},
	} {
		t.Run(c.want, func(t *testing.T) {
			at, stop := runMember(t, sim.TempDir(t))
			defer stop()
			client, value := connectTo(t, at), strings.Repeat("v", 1000)
			for i := range 80 {
				putKey(t, client, fmt.Sprintf(c.format, i%c.spread), value)
				if i%4 == 0 {
					putKey(t, client, c.rival, value)
				}
			}

			got := mustRun(t, "wear", "--endpoints", at)
			if !regexp.MustCompile(`(?m)^PREFIX .*\n` + c.want + ` `).MatchString(got) {
				t.Errorf("want %s in the first row:\n%s", c.want, got)
			}
			blamed := regexp.MustCompile(`that begin with "(.*?)"`).FindAllStringSubmatch(got, -1)
			if len(blamed) != 1 || blamed[0][1] != c.want {
				t.Errorf("want one finding, about %s:\n%s", c.want, got)
			}
		})
	}
}
