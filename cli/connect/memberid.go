package connect

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/internal/lazy"
	"limpet/server/datadir"
)

// maxMetricsBytes is more than the size of a member's metrics.
const maxMetricsBytes = 8 << 20

var serverIDMetric = lazy.Regexp(`(?m)^etcd_server_id\{server_id="([0-9a-f]+)"`)

// memberAt returns the ID of the member at an endpoint. All releases and etcd have it in their metrics, which need
// neither a login nor a quorum. A member that is starting has no metrics yet, but gives its report to everyone.
func (mc *Client) memberAt(ctx context.Context, endpoint string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, mc.Timeout)
	defer cancel()
	client, req, err := mc.HTTPRequest(ctx, endpoint, "/metrics")
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()

	metrics, err := io.ReadAll(io.LimitReader(resp.Body, maxMetricsBytes))
	if err != nil {
		return "", err
	}
	if found := serverIDMetric().FindSubmatch(metrics); found != nil {
		return string(found[1]), nil
	}

	report, err := fetchReportFrom(ctx, mc, http.MethodGet, endpoint)
	if err != nil {
		return "", err
	}
	return report.Member, nil
}

// checkOneTarget refuses a command that removes something if it has two targets that differ: dir, and the one URL in
// LIMPET_ENDPOINTS. The variable won up to v0.9.0, and the directory wins since, so a script may mean either.
// A list of URLs, or a variable of etcdctl, comes from a profile, and names no target.
func checkOneTarget(c *cli.Context, dir string) error {
	isNamed := len(cmdline.SplitList(os.Getenv("LIMPET_ENDPOINTS"))) == 1 && !cmdline.IsOnCommandLine(c, "endpoints")
	if dir == "" || !isNamed {
		return nil
	}
	id, err := datadir.ReadIdentity(dir)
	if err != nil {
		return nil // it names no member
	}
	named, err := NewRemoteClient(c, "endpoints", "")
	if err != nil {
		return ExplainVariables(c, err)
	}
	if named.TLS == nil && named.needsTLS() {
		_ = named.useTokenOf(dir) // without a token, the system's authorities are trusted
	}

	endpoint := named.Endpoints[0]
	switch c.Command.Name {
	case "leave": // a member that does not answer may be the one that is meant
		if reached, _ := named.memberAt(c.Context, endpoint); reached == id.MemberID {
			return nil
		}
	case "del", "compact", "remove": // all members of a cluster are one target
		if r, err := fetchReportFrom(c.Context, named, http.MethodGet, endpoint); err != nil || r.Cluster == id.ClusterID {
			return nil
		}
	default:
		return nil
	}
	return fmt.Errorf("LIMPET_ENDPOINTS names %s, which does not answer as the member in %s. Give --endpoints to use "+
		"that address, or unset the variable to use the directory. Nothing was changed", endpoint, dir)
}
