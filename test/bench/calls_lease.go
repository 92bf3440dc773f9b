package main

import (
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/metadata"
)

// leaseSeconds outlasts the row.
const leaseSeconds = 3600

func (c *caller) grant(id int64) error {
	return errorOf(c.leases.LeaseGrant(c.ctx, &pb.LeaseGrantRequest{ID: id, TTL: leaseSeconds}))
}

// granted returns a function that grants a lease and attaches some keys for each unit of the scale.
func granted(id int64, keys int) func(*caller) error {
	return func(c *caller) error {
		if err := c.grant(id); err != nil {
			return err
		}
		return c.putAll(fmt.Sprintf("%sof%d/", userPrefix, id), upTo(keys*c.scale), 0, id)
	}
}

// keepAliveCalls returns a call that renews a lease with 100 keys for each unit of the scale.
func keepAliveCalls(name, title string, id int64) call {
	return call{name: name, title: title, prepare: granted(id, 100), run: func(c *caller) error {
		stream, err := c.leases.LeaseKeepAlive(c.ctx)
		if err != nil {
			return err
		}
		for range c.requests {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
				return err
			}
			resp, err := stream.Recv()
			if err := expect("seconds", int(resp.GetTTL()), leaseSeconds, err); err != nil {
				return err
			}
		}
		return stream.CloseSend()
	}}
}

// attachCalls returns a call that attaches keys to one lease, each with a put of its own.
func attachCalls(name, title string, id int64) call {
	return call{name: name, title: title, prepare: granted(id, 0), run: repeated(func(c *caller, i int) error {
		return errorOf(c.kv.Put(c.ctx, &pb.PutRequest{Key: keyNumber(userPrefix, i), Value: valueNumber(i), Lease: id}))
	})}
}

func leaseCalls() []call {
	const firstOfMany = 1000 // the calls with one lease have lower IDs
	grantMany := func(first int64) func(*caller) error {
		return repeated(func(c *caller, i int) error { return c.grant(first + int64(i)) })
	}
	revoke := func(c *caller, id int64) error {
		return errorOf(c.leases.LeaseRevoke(c.ctx, &pb.LeaseRevokeRequest{ID: id}))
	}

	return []call{
		{name: "lease.grant", title: "grants", run: grantMany(firstOfMany)},
		{name: "lease.list", title: "ten lists of all leases", prepare: grantMany(10 * firstOfMany),
			run: func(c *caller) error {
				return c.repeat(10, func(int) error {
					return errorOf(c.leases.LeaseLeases(c.ctx, new(pb.LeaseLeasesRequest)))
				})
			}},
		{name: "lease.revoke", title: "revocations", prepare: grantMany(20 * firstOfMany),
			run: repeated(func(c *caller, i int) error { return revoke(c, 20*firstOfMany+int64(i)) })},
		keepAliveCalls("lease.keepalive", "keep-alives", 1),
		attachCalls("lease.attach", "puts with one lease", 2),
		{name: "lease.ttl", title: "TimeToLive", prepare: granted(3, 0), run: repeated(func(c *caller, _ int) error {
			return errorOf(c.leases.LeaseTimeToLive(c.ctx, &pb.LeaseTimeToLiveRequest{ID: 3}))
		})},
		{name: "lease.keys", title: "TimeToLive with all keys", prepare: granted(4, usualKeys),
			run: func(c *caller) error {
				resp, err := c.leases.LeaseTimeToLive(c.ctx, &pb.LeaseTimeToLiveRequest{ID: 4, Keys: true})
				return expect("keys", len(resp.GetKeys()), c.keys, err)
			}},
		{name: "lease.revoke.keys", title: "a revocation with many keys", prepare: granted(5, usualKeys),
			run: func(c *caller) error { return revoke(c, 5) }},
	}
}

// withSession returns a call's function that repeats a recipe of etcd's client on one session.
func withSession(recipe func(c *caller, s *concurrency.Session, prefix string) error) func(*caller) error {
	return func(c *caller) error {
		p, err := openPool(c.ctx, c.cluster.side, []string{c.member.address()}, 1)
		if err != nil {
			return err
		}
		defer p.close()

		session, err := concurrency.NewSession(p.conn(0))
		if err != nil {
			return err
		}
		defer session.Close()
		return c.repeat(c.requests/3, func(i int) error { return recipe(c, session, string(keyNumber("/recipe/", i))) })
	}
}

func recipeCalls() []call {
	return []call{
		{name: "lock", title: "locks", run: withSession(func(c *caller, s *concurrency.Session, prefix string) error {
			mutex := concurrency.NewMutex(s, prefix)
			if err := mutex.Lock(c.ctx); err != nil {
				return err
			}
			return mutex.Unlock(c.ctx)
		})},
		{name: "elect", title: "elections",
			run: withSession(func(c *caller, s *concurrency.Session, prefix string) error {
				election := concurrency.NewElection(s, prefix)
				if err := election.Campaign(c.ctx, "candidate"); err != nil {
					return err
				}
				return election.Resign(c.ctx)
			})},
	}
}

// The user of the calls with authentication. It has a role of the same name.
const (
	userName     = "app"
	userPassword = "a password for benchmarks"
	userPrefix   = "/app/" // the user may read and write these keys
)

// enableAuth enables authentication, and logs the caller in as a user other than root.
func enableAuth(c *caller) error {
	auth := pb.NewAuthClient(c.conn)
	for _, name := range []string{"root", userName} {
		if _, err := auth.UserAdd(c.ctx, &pb.AuthUserAddRequest{Name: name, Password: userPassword}); err != nil {
			return err
		}
		if _, err := auth.RoleAdd(c.ctx, &pb.AuthRoleAddRequest{Name: name}); err != nil {
			return err
		}
		if _, err := auth.UserGrantRole(c.ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}); err != nil {
			return err
		}
	}

	if err := c.permit(userName, userPrefix); err != nil {
		return err
	}
	if _, err := auth.AuthEnable(c.ctx, new(pb.AuthEnableRequest)); err != nil {
		return err
	}
	return c.logIn(userName)
}

func (c *caller) permit(role, prefix string) error {
	permission := &authpb.Permission{
		PermType: authpb.Permission_Type(clientv3.PermReadWrite), Key: []byte(prefix), RangeEnd: prefixEnd(prefix),
	}
	r := &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: permission}
	return errorOf(pb.NewAuthClient(c.conn).RoleGrantPermission(c.ctx, r))
}

// logIn makes the caller's further requests those of a user.
func (c *caller) logIn(user string) error {
	r := &pb.AuthenticateRequest{Name: user, Password: userPassword}
	resp, err := pb.NewAuthClient(c.conn).Authenticate(c.ctx, r)
	if err != nil {
		return err
	}
	c.ctx = metadata.NewOutgoingContext(c.ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, resp.Token))
	return nil
}

func authCalls() []call {
	asRoot := func(c *caller) error { return c.logIn("root") }
	addRole := func(c *caller, i int) error {
		name := string(keyNumber("role", i))
		auth := pb.NewAuthClient(c.conn)
		if _, err := auth.RoleAdd(c.ctx, &pb.AuthRoleAddRequest{Name: name}); err != nil {
			return err
		}
		if err := c.permit(name, "/"+name+"/"); err != nil {
			return err
		}
		return errorOf(auth.RoleGet(c.ctx, &pb.AuthRoleGetRequest{Role: name}))
	}

	return []call{
		{name: "auth.get", title: "gets of a user", run: repeated(func(c *caller, i int) error {
			return c.read(&pb.RangeRequest{Key: keyNumber(userPrefix+"missing/", i)}, 0)
		})},
		attachCalls("auth.attach", "puts of a user with one lease", 1),
		keepAliveCalls("auth.keepalive", "keep-alives of a user", 2),
		{name: "auth.login", title: "logins", run: func(c *caller) (err error) {
			for i := 0; i < c.scale && err == nil; i++ {
				err = c.logIn(userName)
			}
			return err
		}},
		{name: "auth.roles", title: "new roles with a permission", prepare: asRoot, run: func(c *caller) error {
			return c.repeat(c.requests/3, func(i int) error { return addRole(c, i) })
		}},
	}
}
