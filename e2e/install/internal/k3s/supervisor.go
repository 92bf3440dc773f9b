//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/rpc"
	"strings"
	"time"
)

const localServer = "https://127.0.0.1:6443"

var errNotAuthorized = errors.New("not authorized: the token is wrong")

// Supervisor answers kubectl, agents and joining servers. It has the port of k3s, but uses net/rpc without TLS.
type Supervisor struct{ server *server }

// Registration is the request of an agent.
type Registration struct {
	Password string
	Node     Object
}

// JoinRequest asks for a new member of the embedded etcd.
type JoinRequest struct{ Password, Name, PeerURL string }

// JoinAnswer has the data that a new member needs for its start.
type JoinAnswer struct {
	Files   BootstrapData
	Members []string // NAME=URL
}

func (s *server) listen() {
	check(rpc.Register(Supervisor{s}))
	go rpc.Accept(must(net.Listen("tcp", ":6443"))) // ends with the program
}

func call(url, method string, request, answer any) error {
	conn, err := net.DialTimeout("tcp", strings.TrimPrefix(url, "https://"), storeTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	check(conn.SetDeadline(time.Now().Add(storeTimeout)))
	return rpc.NewClient(conn).Call("Supervisor."+method, request, answer)
}

// Register stores the Node of an agent.
func (v Supervisor) Register(r Registration, _ *bool) error {
	if r.Password != v.server.password {
		return errNotAuthorized
	}
	return v.server.register(context.Background(), r.Node)
}

// Join adds a member to the embedded etcd.
func (v Supervisor) Join(r JoinRequest, answer *JoinAnswer) error {
	if r.Password != v.server.password {
		return errNotAuthorized
	}
	if !v.server.hasEtcd {
		return errors.New("this server has no embedded etcd")
	}
	added, err := v.server.store.client.MemberAdd(context.Background(), []string{r.PeerURL})
	if err != nil {
		return err
	}
	answer.Files = v.server.readSharedFiles()
	for _, m := range added.Members {
		answer.Members = append(answer.Members, cmp.Or(m.Name, r.Name)+"="+m.PeerURLs[0])
	}
	return nil
}

// Kubectl runs a command line of kubectl.
func (v Supervisor) Kubectl(args []string, output *string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout/2)
	defer cancel()
	*output, err = v.server.kubectl(ctx, strings.Join(args, " "))
	return err
}
