package server

import "limpet/internal/member/settings"

// DefaultConfig returns etcd's defaults, and those of limpet's own settings.
func DefaultConfig() Config { return settings.DefaultConfig() }

// CheckNotifyURL returns an error unless url can be that of --notify-url. The error does not quote it.
func CheckNotifyURL(url string) error { return settings.CheckNotifyURL(url) }
