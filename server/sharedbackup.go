package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/cluster"
	"limpet/internal/finding"
	"limpet/internal/member/kubeservers"
	"limpet/internal/member/sharedbackup"
	"limpet/internal/site"
	"limpet/internal/wait"
)

// sharedBackupMethod is the method of the peer port that returns a sharedbackup.Shared.
const sharedBackupMethod = "SharedBackup"

// serveSharedBackup implements sharedBackupMethod.
func (b *builtServices) serveSharedBackup(context.Context, *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
	s := b.Load()
	if s == nil {
		return nil, errInNoCluster
	}
	shared := s.backup.shared.Load().Shared
	isPrivate := s.env.cfg.Tokens != nil // the peer port then has TLS, except during the change to it
	for _, m := range s.replica.node.Membership().Boards() {
		isPrivate = isPrivate && !s.replica.local.Plain(m.ID, "")
	}
	if !isPrivate {
		shared.Bucket = sharedbackup.Bucket{}
	}
	data, err := json.Marshal(shared)
	return wrapperspb.Bytes(data), err
}

// updateShared takes newer settings from the other members, and then the changes in this member's flags. Then it
// calls change, unless that is nil.
func (b *continuousBackup) updateShared(ctx context.Context, change func(sharedbackup.State) sharedbackup.State) error {
	var others []string
	for _, m := range b.node.Membership().Boards() {
		if m.ID != b.self {
			others = append(others, site.ID(m.ID).String())
		}
	}
	answers := askBoards[sharedbackup.Shared](ctx, b.local, others, sharedBackupMethod)
	b.sharedMu.Lock()
	defer b.sharedMu.Unlock()
	old, id := *b.shared.Load(), site.ID(b.clusterID())
	next := old
	for _, other := range answers {
		next = next.Follow(*other, id)
	}
	// Without an answer, a changed flag could bring outdated values of the other settings back.
	if len(answers) > 0 || len(others) == 0 || change != nil {
		next = next.Edit(b.own)
	}
	b.lacksAnswers.Store(len(answers) < len(others))
	if change != nil {
		next = change(next)
	}
	// A new card has only the flags of limpet backup enable.
	wasEnabled := b.cfg.K3s || slices.Contains(b.own.Include, kubeservers.K3sSettingsFolder)
	isRestored := len(others) == 0 && b.cfg.Identity.Fresh
	if next.Number == 0 && b.own.Place != "" && wasEnabled && isRestored {
		next = next.With(b.own)
	}
	if change != nil || len(others) == 0 { // a restored member keeps its backup; one that joins follows
		next.Cluster = id
	}
	if next.Number == 0 || b.isSaved && reflect.DeepEqual(next, old) {
		return nil
	}
	err := next.Save(&b.cfg.Config)
	b.isSaved = err == nil
	b.shared.Store(&next)
	if err != nil {
		return fmt.Errorf("store the backup settings of the cluster: %w", err)
	}
	return nil
}

// shareBackup implements Admin.ShareBackup.
func (a *adminServer) shareBackup(w http.ResponseWriter, r *http.Request) {
	a.action(func(ctx context.Context) error {
		s, flags := a.built.caughtUp(), r.URL.Query()["flag"]
		if s == nil || s.backup.own.Place == "" && flags == nil {
			return errors.New("the member does not serve, or runs without --backup")
		}
		defer wait.Signal(s.backup.membersChanged)
		return s.backup.updateShared(ctx, func(state sharedbackup.State) sharedbackup.State {
			if flags == nil {
				return state.With(s.backup.own)
			}
			return state.Forget(flags).Edit(s.backup.own)
		})
	})(w, r)
}

// addHealth lets a report compare the backup settings of the members.
func (b *continuousBackup) addHealth(h *cluster.Health) {
	running := b.running.Load()
	if running == nil {
		return
	}
	p := running.plan
	own := slices.Concat(b.cfg.Backup.Include, kubeservers.K3sFiles)
	missing := slices.DeleteFunc(slices.Clone(p.Include), func(path string) bool { return slices.Contains(own, path) })
	if list := strings.Join(missing, ","); list != "" {
		kind := finding.BackupLacksFiles.At(finding.Note).Advise("If these files exist on that node, include them:")
		kind = kind.Run(finding.EnableBackup(p.Place) + " --backup-include " + finding.Quote(list))
		h.Findings = append(h.Findings, kind.New("The backup does not include "+list+" from "+finding.ThisMember+"."))
	}
	shared := b.shared.Load()
	hasOtherFlags := cmp.Or(b.own.Place, p.Place) != p.Place || cmp.Or(b.own.PublicKey, p.PublicKey) != p.PublicKey
	if shared.Place != "" && hasOtherFlags {
		h.Findings = append(h.Findings, finding.BackupFlagsUnused.Run(finding.EnableBackup(p.Place)).Finding)
	}
	h.SharesBackup = shared.Place != ""
	h.Settings = maps.Clone(h.Settings)
	h.Settings["backup-public-key"] = "(none)"
	if p.PublicKey != "" { // with the whole key, a backup can be forged
		h.Settings["backup-public-key"] = "age1…" + p.PublicKey[max(0, len(p.PublicKey)-8):]
	}
}
