package server

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"limpet/cluster"
	"limpet/internal/bugreport"
	"limpet/internal/member/settings"
	"limpet/server/datadir"
)

const (
	// bugReportMethod is the peer call that returns a bugreport.Part as JSON.
	bugReportMethod = "BugReport"
	// bugReportTimeout is how long a member may take for its part. It asks the others for their state first.
	bugReportTimeout = 10 * time.Second
)

// bugReportPart returns what this member adds to a bug report. It also works while the member waits for its cluster.
func (e *environment) bugReportPart(ctx context.Context, local *cluster.Local) bugreport.Part {
	r, redactor := local.Report(ctx), bugreport.Redactor(e.cfg.Secrets())
	state := cluster.Report{
		Member: r.Member, Name: r.Name, Cluster: r.Cluster, Leader: r.Leader, Waiting: r.Waiting,
		Members: r.Members, KeyMemory: r.KeyMemory, Findings: r.Findings, Spare: r.Spare, Events: r.Events,
	}
	return bugreport.Part{
		Name: r.Name, Version: e.cfg.Version, Machine: bugreport.Machine(),
		Settings: redactor.Settings(e.cfg.Given.Flags, settings.Public.AppliesTo),
		State:    redactor.JSON(state), Log: e.recentLog.Lines(redactor),
		Metrics: bugreport.Metrics(e.metrics.Registry), Goroutines: bugreport.Goroutines(),
	}
}

func (p *peering) serveBugReport(ctx context.Context, _ *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
	data, err := json.Marshal(p.bugReportPart(ctx, p.local))
	return wrapperspb.Bytes(data), err
}

// bugReport answers with a part for each member.
func (a *adminServer) bugReport(w http.ResponseWriter, r *http.Request) {
	report := a.local.Report(r.Context())
	parts := make([]bugreport.Part, 1, 1+len(report.Members))
	var calls sync.WaitGroup
	for _, m := range report.Members {
		if m.ID != report.Member {
			parts = append(parts, bugreport.Part{})
			part := &parts[len(parts)-1]
			// Owner: this call; ends after bugReportTimeout at the latest.
			calls.Go(func() { *part = a.fetchBugReportPart(r.Context(), m) })
		}
	}
	parts[0] = a.bugReportPart(r.Context(), a.local)
	calls.Wait()
	_ = json.NewEncoder(w).Encode(parts) // an error means that the client has gone
}

func (a *adminServer) fetchBugReportPart(ctx context.Context, m cluster.MemberReport) bugreport.Part {
	part := bugreport.Part{Name: cmp.Or(m.Name, m.ID), Version: m.Version}
	if m.IsWitness() {
		part.Missing = "it is a witness; run limpet doctor --report there"
		return part
	}
	ctx, cancel := context.WithTimeout(ctx, bugReportTimeout)
	defer cancel()
	answer := new(wrapperspb.BytesValue)
	err := a.local.Call(ctx, datadir.ParseID(m.ID), bugReportMethod, wrapperspb.Bytes(nil), answer)
	if status.Code(err) == codes.Unimplemented {
		part.Missing = "it runs an older limpet"
	} else if err != nil || json.Unmarshal(answer.Value, &part) != nil {
		part.Missing = "it does not answer; run limpet doctor --report there"
	}
	return part
}
