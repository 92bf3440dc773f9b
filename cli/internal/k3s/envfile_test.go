package k3s

import (
	"os"
	"strings"
	"testing"
)

// TestKeepVariables replaces a restored service as k3s's installer does. Only the token may change.
func TestKeepVariables(t *testing.T) {
	const (
		installed = "[Service]\nEnvironmentFile=-/etc/default/%N\nEnvironmentFile=-/etc/sysconfig/%N\n" +
			"EnvironmentFile=-" + unitFile + ".env\nExecStart=k3s server\n"
		dropIn = "[Service]\nEnvironment=IN_DROP_IN=1\n"
	)
	for name, restored := range map[string]files{
		"the installer's file": {unitFile: installed, unitFile + ".env": "K3S_TOKEN=old\nNO_PROXY='a b'\r\n"},
		"the unit": {
			unitFile: installed + `Environment=K3S_CONFIG_FILE=/a K3S_TOKEN=old "A=it's \"$5\" \\"` + "\n",
		},
		"an own file":     {unitFile: installed + "EnvironmentFile=/etc/own\n", "/etc/own": "K3S_DATA_DIR=/ssd"},
		"an unused value": {unitFile: installed + "Environment=A=unused\n", "/etc/default/k3s": "A=used"},
		"the last file": {
			unitFile: installed + "EnvironmentFile=/etc/own\n", unitFile + ".env": "A=unused",
			"/etc/default/k3s": "A=unused", "/etc/own": "A=used",
		},
		"a drop-in": {unitFile: installed + "Environment=A=1\n", unitFile + ".d/a.conf": dropIn},
	} {
		before := machine(t, restored).service.env
		root, _ := systemRoot()
		if _, err := KeepVariables(); err != nil {
			t.Fatal(err)
		}
		if again, err := KeepVariables(); again != "" || err != nil {
			t.Errorf("%s: a second call has changed %q; error: %v", name, again, err)
		}
		_ = os.Remove(root + unitFile + ".env")
		if err := os.WriteFile(root+unitFile, []byte(installed), 0o600); err != nil {
			t.Fatal(err)
		}
		after := Installed().service.env
		for variable, want := range before {
			if variable == "K3S_TOKEN" {
				want.value = ""
			}
			if got := after[variable].value; got != want.value {
				t.Errorf("%s: got %s=%q, want %q", name, variable, got, want.value)
			}
		}
		if file := after["IN_DROP_IN"].file; file != "" && !strings.HasSuffix(file, ".conf") {
			t.Errorf("%s: a copy in %s hides later changes of the drop-in", name, file)
		}
	}
}
