package health

import (
	"cmp"
	"fmt"

	"limpet/internal/finding"
	"limpet/server/notify"
	"limpet/server/settings"
)

// openWebhook returns nil if the member has no webhook. An error becomes a finding: it must not prevent a start.
func openWebhook(c *settings.Start) (*notify.Webhook, error) {
	url, err := c.WebhookURL()
	switch {
	case url == "":
		return nil, err
	case c.Machine != nil:
		return notify.NewWebhook(url, c.Machine.DialContext), nil
	}
	return notify.NewWebhook(url, nil), nil
}

// webhookFindings returns a finding for report.Health if this member cannot post to its webhook.
func (m *Monitor) webhookFindings() finding.List {
	err := cmp.Or(m.urlErr, m.notifier.Failure())
	if err == nil {
		return nil
	}
	text := fmt.Sprintf("Notifications from %s do not reach the webhook: %v.", finding.ThisMember, err)
	return finding.List{finding.WebhookFails.New(text)}
}
