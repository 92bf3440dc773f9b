package server

import "limpet/internal/member/settings"

// Backup has the settings of the continuous backup. A bucket has the endpoint and the keys of Snapshots.S3.
type Backup = settings.Backup

// Config has the settings of a member. DefaultConfig returns the defaults, and Validate checks them.
// "go doc limpet/internal/member/settings Config" describes the fields.
type Config = settings.Config

// SideTLS has the settings of TLS for one side: clients, or other members.
type SideTLS = settings.SideTLS

// Snapshots has the settings of scheduled snapshots.
type Snapshots = settings.Snapshots

// DefaultConfig returns etcd's defaults, and those of limpet's own settings.
func DefaultConfig() Config { return settings.DefaultConfig() }

// Given has the settings of a member as an operator has written them. The backup carries them.
type Given = settings.Given

// Machine has the sockets of a member instead of the kernel, and decides how long its writes take. A member on a
// Machine has no beacon, and keeps no reserve of disk space.
type Machine = settings.Machine

// Service is the installed service that runs a member. Messages use it to name commands.
type Service = settings.Service

// Doing shows what a member does while it starts. The zero value is ready to use, and its methods may be called
// concurrently.
type Doing = settings.Doing

// CheckNotifyURL returns an error unless url can be that of --notify-url. The error does not quote it.
func CheckNotifyURL(url string) error { return settings.CheckNotifyURL(url) }
