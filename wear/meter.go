// Package wear counts what a member writes to its disk, by layer and by key prefix.
package wear

// Meter counts the writes of a member.
type Meter struct{}

// NewMeter returns a meter that counts from now on.
func NewMeter() *Meter { return &Meter{} }

// Report returns the rates. It names only the prefixes for which mayRead is true.
func (m *Meter) Report(mayRead func(prefix []byte) bool) *Report { return &Report{} }

// Bytes returns what all layers have written since the start.
func (m *Meter) Bytes() int64 { return 0 }
