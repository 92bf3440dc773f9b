package change

import (
	"strings"
	"testing"

	"limpet/cluster/report"
	"limpet/test/testbed/clitest"
)

func TestJoinCommandHasTheSettingsOfTheGuides(t *testing.T) {
	for line, want := range map[string]string{
		"listen-metrics-urls: http://0.0.0.0:2381":  "--listen-metrics-urls http://0.0.0.0:2381",
		"listen-metrics-urls: http://10.0.0.1:2381": "--listen-metrics-urls http://near-10.0.0.1:2381",
		"ui-address: 10.0.0.1:2384":                 "--ui-address near-10.0.0.1:2384",
		"election-timeout: 3000":                    "--election-timeout 3000",
		"snapshot-format: etcd":                     "--snapshot-format etcd",
		"snapshot-schedule: 0 3 * * *":              "--snapshot-schedule '0 3 * * *'",
	} {
		for _, forK3s := range []bool{false, true} {
			c, _ := installed(t, "listen-client-urls: http://0.0.0.0:2379", line)
			clitest.WantTexts(t, c.JoinCommand(new(report.Report), "T", forK3s).String(), want)
		}
	}
}

func TestJoinCommandNamesWhatItLacks(t *testing.T) {
	c, _ := installed(t, "name: board1", "peer-interface: eth1", "snapshot-dir: /mnt/usb", "unsafe-no-fsync: true")
	line := c.JoinCommand(new(report.Report), "T", false).String()
	for _, own := range []string{"board1", "eth1", "/mnt/usb", "fsync"} {
		if strings.Contains(line, own) {
			t.Errorf("%s is in %s", own, line)
		}
	}
	clitest.WantTexts(t, strings.Join(c.JoinSteps(), "\n"), "--peer-interface", "--snapshot-dir")
}

func TestJoinCommandShowsTheWebhookOnlyWithTheToken(t *testing.T) {
	const url, asked = "https://ntfy.example/secret", `LIMPET_NOTIFY_URL="${LIMPET_NOTIFY_URL:?}" sh install.sh`
	file := clitest.WriteFile(t, "url", url+"\n")
	for _, line := range []string{"notify-url: " + url, "notify-url-file: " + file} {
		c, out := installed(t, line)
		r := new(report.Report)
		clitest.WantTexts(t, c.JoinCommand(r, "T", false).String(), "LIMPET_NOTIFY_URL="+url+" sh install.sh")

		c.printNextBoard(r, "T")
		for _, text := range []string{c.JoinCommand(r, HiddenToken, false).String(), out.String()} {
			if strings.Contains(text, url) || !strings.Contains(text, asked) {
				t.Errorf("%s: got %q, want the variable, and not the URL", line, text)
			}
		}
	}
}
