//go:build linux

package install

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"limpet/test/e2e/harness/proc"
	"limpet/test/testbed/certtest"
)

// etcdServiceUnit runs a member as the user etcd. The argument is the member's address.
const etcdServiceUnit = `[Service]
Type=notify
User=etcd
Restart=on-failure
RestartSec=5s
ExecStart=/usr/bin/etcd --name %%H --data-dir /var/lib/etcd \
  --listen-client-urls https://%[1]s:2379 --advertise-client-urls https://%[1]s:2379 \
  --listen-peer-urls https://%[1]s:2380 --initial-advertise-peer-urls https://%[1]s:2380 \
  --initial-cluster board1=https://192.168.1.11:2380,board2=https://192.168.1.12:2380,board3=https://192.168.1.13:2380 \
  --cert-file /etc/etcd/server.crt --key-file /etc/etcd/server.key \
  --client-cert-auth --trusted-ca-file /etc/etcd/ca.crt \
  --peer-cert-file /etc/etcd/peer.crt --peer-key-file /etc/etcd/peer.key \
  --peer-client-cert-auth --peer-trusted-ca-file /etc/etcd/ca.crt
[Install]
WantedBy=multi-user.target
`

// addEtcdUsers enables authentication. One user has only a certificate, and one has a password.
const addEtcdUsers = `set -e
ctl user add root --no-password
ctl user add certificate --no-password
ctl user add password:secret
for user in certificate password; do
	ctl role add $user
	ctl role grant-permission $user readwrite --prefix=true /$user/
	ctl user grant-role $user $user
done
ctl auth enable`

// newServiceSite returns a site whose etcd is a systemd service, with authentication. Its clients are applications.
func newServiceSite(t *testing.T, etcd, etcdutl proc.Kind) *etcdSite {
	t.Helper()
	s, _ := newEtcdSite(t, "--bind-ro="+proc.Binary(t, etcd)+":/usr/bin/etcd",
		"--bind-ro="+proc.Binary(t, etcdutl)+":/usr/bin/etcdutl")
	s.skipped = kubeadmBlock

	ca := certtest.NewCA(t, "etcd-ca")
	for _, m := range s.nodes {
		m.startEtcdService(ca)
	}
	ctl := fmt.Sprintf(`cd /etc/etcd; ctl() { %slimpet etcdctl --endpoints %s `+
		`--cacert ca.crt --cert admin.crt --key admin.key "$@"; }; `, etcdMoveHome, strings.Join(s.endpoints(), ","))
	s.nodes[0].waitOutput(ctl+"ctl endpoint health 2>&1 | grep -c 'is healthy'", "^3")
	s.nodes[0].Must(ctl + addEtcdUsers)

	for user, password := range map[string]string{"certificate": "", "password": "secret"} {
		s.clients = append(s.clients, startLedger(t, user, s.newApplication(ca, user, password)))
	}
	return s
}

// startEtcdService starts a member whose files only the user etcd can read.
func (m *Machine) startEtcdService(ca *certtest.CA) {
	m.t.Helper()
	address := m.IP().String()
	files := map[string]string{"ca.crt": ca.File}
	for name, leaf := range map[string]certtest.Leaf{
		"server": {CN: m.Name(), Names: []string{address}, Usages: certtest.Both},
		"peer":   {CN: m.Name(), Names: []string{address}, Usages: certtest.Both},
		"admin":  {CN: "root", Usages: certtest.Client},
	} {
		pair := ca.Issue(leaf)
		files[name+".crt"], files[name+".key"] = pair.CertFile, pair.KeyFile
	}
	for name, from := range files {
		text, err := os.ReadFile(from)
		if err != nil {
			m.t.Fatal(err)
		}
		m.Write("/etc/etcd/"+name, string(text), 0o600)
	}

	m.Write("/etc/systemd/system/etcd.service", fmt.Sprintf(etcdServiceUnit, address), 0o644)
	m.Must("useradd --system etcd && mkdir -m 700 /var/lib/etcd && chown -R etcd: /etc/etcd /var/lib/etcd")
	m.Must("systemctl daemon-reload && systemctl enable --now --no-block etcd")
}

// application is etcd's Go client, with its default settings. All its keys have the same lease.
type application struct {
	client *clientv3.Client
	prefix string
	lease  clientv3.LeaseID
}

// newApplication logs in with the password. Without one, it has a certificate with the user's name.
func (s *etcdSite) newApplication(ca *certtest.CA, user, password string) *application {
	s.t.Helper()
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return s.network.DialContext(ctx, "tcp", addr)
	}
	cfg := clientv3.Config{
		Endpoints: s.endpoints(), TLS: &tls.Config{RootCAs: x509.NewCertPool()},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}, Logger: zap.NewNop(),
	}
	leaf := certtest.Leaf{CN: user, Usages: certtest.Client}
	if password != "" {
		cfg.Username, cfg.Password = user, password
		leaf.CN = "no user"
	}
	cfg.TLS.RootCAs.AddCert(ca.Cert)
	cfg.TLS.Certificates = []tls.Certificate{ca.Issue(leaf).TLS}

	client, err := clientv3.New(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = client.Close() })
	lease, err := client.Grant(s.t.Context(), 3600)
	if err != nil {
		s.t.Fatal(err)
	}
	return &application{client: client, prefix: "/" + user + "/", lease: lease.ID}
}

func (a *application) create(ctx context.Context, name string) (int64, error) {
	put, err := a.client.Put(ctx, a.prefix+name, "value", clientv3.WithLease(a.lease))
	if err != nil {
		return 0, err
	}
	return put.Header.Revision, nil
}

// list also fails if the lease cannot be renewed, or if the user can read the keys of others.
func (a *application) list(ctx context.Context) (map[string]int64, error) {
	if _, err := a.client.KeepAliveOnce(ctx, a.lease); err != nil {
		return nil, err
	}
	if _, err := a.client.Get(ctx, "/other"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return nil, fmt.Errorf("read another user's key: got %v, want %v", err, rpctypes.ErrPermissionDenied)
	}

	got, err := a.client.Get(ctx, a.prefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	revisions := map[string]int64{}
	for _, kv := range got.Kvs {
		revisions[strings.TrimPrefix(string(kv.Key), a.prefix)] = kv.ModRevision
	}
	return revisions, nil
}

// watch resumes after its last event if a member refuses its token. etcd does that to a new watch now and then, also
// before the migration, and the client then ends the watch.
func (a *application) watch(ctx context.Context, seen func(string, int64)) error {
	var rev int64
	for {
		err := errors.New("the client has closed it")
		for answer := range a.client.Watch(ctx, a.prefix, clientv3.WithPrefix(), clientv3.WithRev(rev+1)) {
			err = cmp.Or(answer.Err(), err)
			for _, event := range answer.Events {
				rev = event.Kv.ModRevision
				seen(strings.TrimPrefix(string(event.Kv.Key), a.prefix), rev)
			}
		}

		if !isFailedLogin(err) {
			return err
		}
		time.Sleep(pollInterval)
	}
}

// isFailedLogin reports whether etcd's client has ended a watch since it could not log in after a lost connection. It
// repeats other calls if the member is unavailable, but not that login.
func isFailedLogin(err error) bool {
	if refusal, ok := errors.AsType[rpctypes.EtcdError](err); ok && refusal.Code() == codes.Unavailable {
		return true
	}
	return strings.Contains(err.Error(), rpctypes.ErrInvalidAuthToken.Error()) // the client keeps only the text
}
