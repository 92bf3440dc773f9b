package k3s

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Keys of Kubernetes.
const (
	Objects         = "/registry/"
	SystemNamespace = Objects + "namespaces/kube-system"
)

// firstKey returns the request for one key with a prefix. It needs no leader.
func firstKey(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff"), Limit: 1, KeysOnly: true, Serializable: true,
	}
}

func readKeys(ctx context.Context, e endpoint, client *tls.Config, r *pb.RangeRequest) ([]*mvccpb.KeyValue, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	client.ServerName = e.serverName()
	conn, err := dial(e, client)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	resp, err := pb.NewKVClient(conn).Range(ctx, r)
	return resp.GetKvs(), err
}

// read connects as k3s does, and asks the first endpoint that answers.
func (d Datastore) read(ctx context.Context, r *pb.RangeRequest) (keys []*mvccpb.KeyValue, err error) {
	client, err := d.tlsConfig()
	if err != nil {
		return nil, err
	}
	err = errors.New("it has no URL with etcd's API")
	for _, e := range parseEndpoints(strings.Split(d.Endpoint, ",")) {
		if keys, err = readKeys(ctx, e, client, r); err == nil {
			break
		}
	}
	return keys, err
}

// HasObjects reports whether the endpoint has objects of Kubernetes.
func (d Datastore) HasObjects(ctx context.Context) (bool, error) {
	keys, err := d.read(ctx, firstKey(Objects))
	return len(keys) > 0, err
}

// OpenURLs returns the client URLs at which the member's settings ask for no certificate.
func (m Member) OpenURLs() (urls []string) {
	for _, e := range m.listeners() {
		needsCert := e.usesTLS() && (m.Config.ClientTLS.ClientAuth || m.Config.ClientTLS.TrustedCA != "")
		if !e.isSocket() && !needsCert {
			urls = append(urls, e.String())
		}
	}
	return urls
}

// exposedURL returns a URL at which a client without certificate and password can read Kubernetes' data, or "".
func (m Member) exposedURL(ctx context.Context) string {
	for _, e := range parseEndpoints(m.OpenURLs()) {
		for _, prefix := range []string{SystemNamespace, Objects + "secrets/"} {
			anybody := &tls.Config{InsecureSkipVerify: true} // it sends no secret
			if keys, _ := readKeys(ctx, e, anybody, firstKey(prefix)); len(keys) > 0 {
				return e.String()
			}
		}
	}
	return ""
}
