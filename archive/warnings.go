package archive

import (
	"slices"
	"strings"
)

// warningKind is a source of State.Warning. Each has at most one warning at a time.
type warningKind int

const (
	warnOtherCluster warningKind = iota
	warnLook
	warnCheck
	warnHistory
	warnPruning
	warnPlace
	warningKinds // their number
)

// warn replaces the warning of a kind; an empty text removes it. It logs a warning if that kind had none.
func (s *Shipper) warn(kind warningKind, text string) {
	var before string
	s.locked(func() { before, s.warnings[kind] = s.warnings[kind], text })
	if text != "" && before == "" {
		s.cfg.Logger.Warn(text)
	}
}

// joinWarnings returns the texts that are not empty as one.
func joinWarnings(texts [warningKinds]string) string {
	return strings.Join(slices.DeleteFunc(texts[:], func(text string) bool { return text == "" }), ". Also, ")
}
