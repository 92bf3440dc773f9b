package report

import (
	"slices"
	"strings"

	"limpet/internal/finding"
)

// assessOlder has the rules about members up to v0.4.0. They report neither their open ports nor their backup key, and
// do not follow the cluster's.
func (r *Report) assessOlder() {
	sharesBackup := func(m MemberReport) bool { return m.health().SharesBackup }
	for _, m := range r.boards() {
		if m.Health == nil {
			continue
		}
		hasOwnBackup := m.Backup != nil && !m.Backup.FromCluster && m.Health.Settings["backup-public-key"] == ""
		if hasOwnBackup && slices.ContainsFunc(r.Members, sharesBackup) {
			kind := finding.SettingsDiffer.Advise("Upgrade it; it then uses the same key as the others.")
			r.add(kind.About(m.Name, m.Name+" has an older release, and may upload the backup with a retired key."))
		}
		i := slices.IndexFunc(m.ClientURLs, func(url string) bool { return strings.HasPrefix(url, "http://") })
		isSilent := !m.Health.ServesK3s && len(m.Health.OpenURLs) == 0
		if i >= 0 && isSilent && slices.ContainsFunc(r.Members, hasK3sFlag) {
			r.add(finding.OpenPort(m.Name, m.ClientURLs[i]))
		}
	}
}
