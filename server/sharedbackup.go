package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"google.golang.org/protobuf/types/known/wrapperspb"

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

// updateShared takes newer settings from the other members, and then the changes in this member's flags. If
// replacement is not nil, it replaces the result.
func (b *continuousBackup) updateShared(ctx context.Context, replacement *sharedbackup.Settings) error {
	var others []string
	for _, m := range b.node.Membership().Boards() {
		if m.ID != b.self {
			others = append(others, site.ID(m.ID).String())
		}
	}
	answers := askBoards[sharedbackup.Shared](ctx, b.local, others, sharedBackupMethod)
	b.sharedMu.Lock()
	defer b.sharedMu.Unlock()
	old, cluster := *b.shared.Load(), site.ID(b.clusterID())
	next := old
	for _, other := range answers {
		next = next.Follow(*other, cluster)
	}
	// Without an answer, a changed flag could bring outdated values of the other settings back.
	if len(answers) > 0 || len(others) == 0 || replacement != nil {
		next = next.Edit(b.own)
	}
	b.lacksAnswers.Store(len(answers) < len(others))
	if replacement != nil {
		next = next.With(*replacement)
	}
	if replacement != nil || len(others) == 0 { // a restored member keeps its backup; one that joins follows
		next.Cluster = cluster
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

// shareBackup makes this member's flags the backup settings of all members.
func (a *adminServer) shareBackup(ctx context.Context) error {
	s := a.built.caughtUp()
	if s == nil || s.backup.own.Place == "" {
		return errors.New("the member does not serve, or runs without --backup")
	}
	defer wait.Signal(s.backup.membersChanged)
	return s.backup.updateShared(ctx, &s.backup.own)
}
