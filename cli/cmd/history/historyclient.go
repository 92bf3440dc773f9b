package history

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/api/keyhistory"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/program"
)

// historyClient reads old states and changes from members, and from their backup.
type historyClient struct {
	*connect.Client
	local             bool             // reads need no confirmation by the leader
	etcd              *clientv3.Client // for all endpoints; made when it is needed, since a login costs the member time
	answeredBy        string           // the endpoint that has answered; "": none yet
	loginTokens       map[string]string
	pageSize, txnSize batchSize // see memberKeys

	flags      *cli.Context
	backup     *pastBackup // nil until it is needed
	backupErr  error       // why it could not be opened
	noClient   error       // why no member can be asked; only with --place
	cacheBytes int64       // see backup.Line
	// needsNoMember says that the command neither writes to the member nor compares with it. Then --place may have the
	// backup of any cluster.
	needsNoMember bool
}

// historyFlags returns the given flags and those that all commands on history have.
func historyFlags(flags ...cli.Flag) []cli.Flag {
	flags = append(flags, &cli.BoolFlag{Name: "local",
		Usage: "read the member's local data without asking the leader; it may be stale"})
	return slices.Concat(flags, connect.ClientFlags(10*time.Second), backupFlags())
}

// historySubcommand completes a command on history that takes minArgs to maxArgs arguments. It calls do with a
// client.
func historySubcommand(cmd *cli.Command, minArgs, maxArgs int, do func(*cli.Context, *historyClient, []string) error) *cli.Command {
	cmd.OnUsageError = cmdline.OnUsageError
	cmd.Action = program.WithArguments(minArgs, maxArgs, func(c *cli.Context, args []string) error {
		h := &historyClient{
			local: c.Bool("local"), loginTokens: map[string]string{}, flags: c,
			pageSize: batchSize{fewValues, maxPageValues}, txnSize: batchSize{firstTxnKeys, maxTxnKeys},
		}
		if h.Client, h.noClient = connect.NewClient(c); h.noClient != nil {
			if !h.onlyBackup() {
				return h.noClient
			}
			h.Client = &connect.Client{Endpoints: []string{""}} // the member's files may be lost
		}
		err := do(c, h, args)
		if h.backup != nil {
			h.backup.place.Close()
		}
		if h.etcd != nil {
			_ = h.etcd.Close()
		}
		return err
	})
	return cmd
}

// errNoHistory says that a server has etcd's API, but not limpet's for history.
var errNoHistory = errors.New("the server has no API for history: it is not limpet")

// httpGet requests a path of package look from the first endpoint that answers. Later requests go to the same
// endpoint.
func (h *historyClient) httpGet(ctx context.Context, path string, query url.Values) (*http.Response, error) {
	if h.noClient != nil {
		return nil, h.noClient
	}
	if h.local {
		query.Set("local", "true")
	}
	endpoints := h.Endpoints
	if h.answeredBy != "" {
		endpoints = []string{h.answeredBy} // all pages must come from one member
	}
	var errs []error
	for _, ep := range endpoints {
		resp, err := h.httpGetFrom(ctx, ep, path+"?"+query.Encode())
		if err == nil {
			h.answeredBy = ep
			return resp, nil
		}
		if errors.As(err, new(*connect.NotListeningError)) {
			errs = append(errs, err)
			continue
		}
		if !errors.As(err, new(*url.Error)) {
			return nil, err // the member has answered, with an error
		}
		errs = append(errs, fmt.Errorf("%s: %w", ep, connect.ExplainHTTPError(err)))
	}
	return nil, errors.Join(errs...)
}

func (h *historyClient) httpGetFrom(ctx context.Context, endpoint, path string) (*http.Response, error) {
	client, req, err := h.HTTPRequest(ctx, endpoint, path)
	if err != nil {
		return nil, err
	}
	token, ok := h.loginTokens[endpoint]
	if !ok { // one login for all requests, since it costs the member time
		if err := h.LogIn(ctx, endpoint, req); err != nil {
			return nil, err
		}
		token = req.Header.Get("Authorization")
		h.loginTokens[endpoint] = token
	}
	if token != "" {
		req.Header.Set("Authorization", token)
	}
	resp, err := client.Do(req)
	if err != nil || resp.StatusCode == http.StatusOK {
		return resp, err
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 4096))
	_ = resp.Body.Close()
	text, ours := bytes.CutPrefix(bytes.TrimSpace(body), []byte("limpet: "))
	switch {
	case resp.StatusCode == http.StatusUnauthorized && h.User == "":
		return nil, fmt.Errorf("%s: authentication is enabled; give --user USER:PASSWORD, or set LIMPET_USER", endpoint)
	case ours:
		return nil, fmt.Errorf("%s: %s", endpoint, text)
	case resp.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s: %w", endpoint, errNoHistory)
	}
	return nil, fmt.Errorf("%s: %s", endpoint, resp.Status)
}

// readChanges calls fn for each change. query has the parameters of keyhistory.HistoryPath.
func (h *historyClient) readChanges(ctx context.Context, query url.Values, fn func(*keyhistory.Change) error) (head keyhistory.Head, more bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := time.AfterFunc(h.Timeout, func() { cancel(fmt.Errorf("the member sent nothing for %s (--timeout)", h.Timeout)) })
	defer patience.Stop()
	resp, err := h.httpGet(ctx, keyhistory.HistoryPath, query)
	if err != nil {
		return head, false, err // after a timeout, it has the cause of ctx
	}
	defer func() { _ = resp.Body.Close() }()
	for dec := json.NewDecoder(resp.Body); ; {
		patience.Reset(h.Timeout)
		var line keyhistory.Line
		if err := dec.Decode(&line); err != nil {
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				err = errors.New("the answer is incomplete: run the command again")
			}
			return head, false, cmp.Or(context.Cause(ctx), err)
		}
		patience.Stop() // fn may wait for a pager
		switch {
		case line.Error != "":
			return head, false, errors.New(line.Error)
		case line.Head != nil:
			head = *line.Head
		case line.End != nil:
			return head, line.End.More, nil
		case line.Change != nil:
			if err := fn(line.Change); err != nil {
				return head, false, err
			}
		}
	}
}

// findRevision returns the revision at a point in history, and the limits of history.
func (h *historyClient) findRevision(ctx context.Context, point historyPoint) (*keyhistory.Found, error) {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	query := url.Values{}
	switch {
	case point.rev > 0:
		query.Set("revision", strconv.FormatInt(point.rev, 10))
	case !point.at.IsZero():
		query.Set("at", strconv.FormatInt(point.at.UnixMilli(), 10))
	}
	resp, err := h.httpGet(ctx, keyhistory.RevisionPath, query)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	f := new(keyhistory.Found)
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<16)).Decode(f); err != nil {
		return nil, err
	}
	if point == (historyPoint{}) {
		f.Found = &f.Newest
	}
	return f, nil
}

// resolve returns the revision at a point in history. It returns an error if history does not reach that point.
func (h *historyClient) resolve(ctx context.Context, point historyPoint) (keyhistory.Moment, error) {
	f, err := h.findRevision(ctx, point)
	if errors.Is(err, errNoHistory) && point.rev > 0 {
		return keyhistory.Moment{Revision: point.rev}, nil // etcd reports an error if there is no such revision
	}
	if err != nil {
		return keyhistory.Moment{}, err
	}
	if f.Found == nil {
		return keyhistory.Moment{}, notInHistory(point, f)
	}
	return *f.Found, nil
}

// tooOldError says that the member has compacted a point in history.
type tooOldError struct {
	error
	oldest int64 // the first revision of its history
}

// notInHistory returns an error that says why a point is not in history, and where history begins or ends.
func notInHistory(point historyPoint, f *keyhistory.Found) error {
	since := fmt.Sprintf("revision %d", f.Oldest.Revision)
	if f.Oldest.Time > 0 {
		since += " of " + timeText(f.Oldest.Time)
	}
	switch {
	case point.rev > f.Newest.Revision:
		return fmt.Errorf("revision %d does not exist yet; the newest is %d", point.rev, f.Newest.Revision)
	case point.rev > 0:
		err := fmt.Errorf("revision %d is compacted; history begins with %s", point.rev, since)
		return &tooOldError{err, f.Oldest.Revision}
	}
	err := fmt.Errorf("history does not go back to %s; it begins with %s", cmdline.TimeText(point.at), since)
	return &tooOldError{err, f.Oldest.Revision}
}

// explainReadError replaces errors of etcd's API about revision rev by ones that say where history begins or
// ends.
func (h *historyClient) explainReadError(ctx context.Context, rev int64, err error) error {
	wire := rpctypes.Error(err)
	if rev > 0 && (errors.Is(wire, rpctypes.ErrCompacted) || errors.Is(wire, rpctypes.ErrFutureRev)) {
		if f, ferr := h.findRevision(ctx, historyPoint{rev: rev}); ferr == nil && f.Found == nil {
			return notInHistory(historyPoint{rev: rev}, f)
		}
	}
	return h.Explain(h.Endpoints[0], err)
}

// sharedEtcdClient returns the client for etcd's API. It makes one on the first call.
func (h *historyClient) sharedEtcdClient() (*clientv3.Client, error) {
	if h.etcd != nil || h.noClient != nil {
		return h.etcd, h.noClient
	}
	var err error
	h.etcd, err = h.EtcdClient(h.Endpoints...)
	return h.etcd, err
}

// readRange sends a range request of etcd's API, and waits for the answer up to the timeout.
func (h *historyClient) readRange(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	if h.local {
		opts = append(opts, clientv3.WithSerializable())
	}
	client, err := h.sharedEtcdClient()
	if err != nil {
		return nil, err
	}
	return client.Get(ctx, key, opts...)
}
