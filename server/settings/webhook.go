package settings

import (
	"cmp"
	"fmt"
	"strings"

	"limpet/internal/safefile"
	"limpet/internal/textfile"
)

// WebhookURL returns the URL of --notify-url or --notify-url-file, or "" if the member has neither.
func (c *Config) WebhookURL() (string, error) {
	if c.NotifyURLFile == "" {
		return c.NotifyURL, nil
	}

	data, err := textfile.Read(c.NotifyURLFile)
	url := strings.TrimSpace(string(data))
	if err := cmp.Or(err, CheckWebhookURL(url)); err != nil {
		return "", fmt.Errorf("%s: %w", c.NotifyURLFile, safefile.WithoutPath(err))
	}
	return url, nil
}
