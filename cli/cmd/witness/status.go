package witness

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/internal/plural"
	"limpet/raftfsm/witness"
	"limpet/raftfsm/witness/link"
)

func witnessStatusCommand() *cli.Command {
	return cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:        "status",
		Usage:       "show the state of the witness on this machine",
		Description: "For the state of the cluster, run limpet status on a member.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "address", Value: "127.0.0.1:" + witnessStatusPort,
				Usage: "the witness's --listen-status-address; an installed witness's replaces the default"},
			printer.OutputFlag(),
		},
		Action: func(c *cli.Context) error {
			address, err := statusAddress(c)
			if err != nil {
				return err
			}
			s, err := fetchWitnessStatus(http.MethodGet, address, "")
			if err != nil {
				return err
			}
			return program.PrintTo(program.DialogOf(c), s, printWitnessStatus)
		},
	})
}

// maxAnswer limits what is read from a witness's status port.
const maxAnswer = 1 << 20

func fetchWitnessStatus(method, address, query string) (*witness.Status, error) {
	resp, err := callWitness(method, address, "/status", query)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()

	s := new(witness.Status)
	if json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(s) != nil || s.ID == "" {
		return nil, fmt.Errorf("the program at %s is not a witness: "+
			"give the witness's --listen-status-address as --address", resp.Request.URL.Host)
	}
	return s, nil
}

// callWitness sends a request to a witness's status port. The caller must close the body of the response.
func callWitness(method, address, path, query string) (*http.Response, error) {
	if strings.LastIndex(address, ":") == 0 {
		address = "127.0.0.1" + address
	}
	address, err := link.Address(address, witnessStatusPort)
	if err != nil {
		return nil, fmt.Errorf("--address: %w", err)
	}
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	if method == http.MethodPost {
		client.Timeout *= 2 // the witness waits for its disk
	}
	if query != "" {
		client.Timeout *= 4 // and for the boards
	}
	page := &url.URL{Scheme: "http", Host: address, Path: path, RawQuery: query}
	resp, err := client.Do(&http.Request{Method: method, URL: page})
	if err != nil {
		return nil, fmt.Errorf("no witness answers (%w): start it, or give its --listen-status-address as --address. "+
			"On a member, use limpet status", errors.Unwrap(err))
	}
	return resp, nil
}

func printWitnessStatus(w io.Writer, s *witness.Status) error {
	var b strings.Builder
	cluster := "in no cluster yet"
	if s.Cluster != "" {
		cluster = "of cluster " + s.Cluster
	}
	fmt.Fprintf(&b, "witness %s (%s), %s\n%s\n", s.Name, s.ID, cluster, cmp.Or(s.Trouble(), "it has a vote"))
	if len(s.Boards) > 0 {
		t := printer.Table{{"BOARD", "ID", "STATE", "ADDRESS"}}
		for _, board := range s.Boards {
			state := "away"
			if board.Connected {
				state = "connected"
			}
			t.Add(printer.Printable(board.Name), board.ID, state, strings.Join(board.Addresses, ","))
		}
		_ = t.Print(&b, 0, 3) // a Builder does not fail
	}
	fmt.Fprintf(&b, "log: %s, %s of at most %s\n",
		plural.Count(s.LastIndex-s.BaseIndex, "entry"), printer.SizeText(s.LogBytes), printer.SizeText(s.MaxLogBytes))
	if s.Overflowed {
		b.WriteString("older entries were dropped: a member that is offline can only catch up from another member\n")
	}
	if s.Damage != nil {
		b.WriteString(s.Damage.Text(s.Name) + "\n")
	}
	fmt.Fprintf(&b, "since the start: %s received, %s sent\n", printer.SizeText(s.ReceivedBytes), printer.SizeText(s.SentBytes))
	return printer.Wrapped(w, b.String())
}
