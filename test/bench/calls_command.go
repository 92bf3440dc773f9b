package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// command runs limpet or etcdctl, and adds its CPU time to the call's. The output must name a prefix at least some
// number of times.
func (c *caller) command(prefix string, times int, name string, args ...string) error {
	s := c.cluster.side
	program := s.bin
	if !s.isLimpet() {
		program = s.toolBins[0]
	}

	var errorOutput bytes.Buffer
	args = slices.Concat([]string{name, "--endpoints", c.member.address()}, args)
	cmd := exec.CommandContext(c.ctx, program, args...)
	cmd.Stderr = &errorOutput
	output, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, lastLines(errorOutput.Bytes(), 3))
	}

	c.commandCPU += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	if n := bytes.Count(output, []byte(prefix)); n < times {
		return fmt.Errorf("the output of %s has %s %d times, want %d", name, prefix, n, times)
	}
	return nil
}

// commandCalls returns the commands that read much. The last one changes the scattered keys.
func commandCalls() []call {
	oldRev := func(c *caller) string { return strconv.FormatInt(c.oldRev, 10) }
	return []call{
		{name: "command.get", title: "`get --prefix`", run: func(c *caller) error {
			return c.command(scattered, c.keys, "get", "--prefix", scattered)
		}},
		{name: "command.export", title: "`export`", onlyLimpet: true, run: func(c *caller) error {
			return c.command(`"key"`, c.keys, "export", "--prefix", scattered, "--out", "-")
		}},
		{name: "command.history", title: "`history` of all versions", onlyLimpet: true, run: func(c *caller) error {
			return c.command(scattered, 2*c.keys, "history", "--prefix", "--limit", "0", scattered)
		}},
		{name: "command.diff", title: "`diff`", onlyLimpet: true, run: func(c *caller) error {
			return c.command(scattered, c.keys, "diff", oldRev(c), "now", scattered)
		}},
		{name: "command.revert", title: "`revert`", onlyLimpet: true, run: func(c *caller) error {
			err := c.command(scattered, 0, "revert", "--prefix", "--rev", oldRev(c), "--yes", scattered)
			if err != nil {
				return err
			}
			return c.expectValue(keyNumber(scattered, c.keys-1), valueNumber(c.keys-1))
		}},
	}
}

func (c *caller) expectValue(key, value []byte) error {
	equal := &pb.Compare{Key: key, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: value}}
	return c.succeed(&pb.TxnRequest{Compare: []*pb.Compare{equal}})
}
