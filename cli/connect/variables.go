package connect

import (
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
)

// ExplainVariables adds the variables of etcdctl that are in effect to err. They may be left from another etcd.
func ExplainVariables(c *cli.Context, err error) error {
	var names []string
	for _, flag := range []string{"endpoints", "cacert", "cert", "key", "user"} {
		name := "ETCDCTL_" + strings.ToUpper(flag)
		if value := os.Getenv(name); value != "" && value == c.String(flag) && !cmdline.IsOnCommandLine(c, flag) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return err
	}
	return fmt.Errorf("%w. Variables of etcdctl are in effect. If they are left from another etcd, remove them from "+
		"your profile, and run: unset %s", err, strings.Join(names, " "))
}
