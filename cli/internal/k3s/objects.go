package k3s

import (
	"context"
	"crypto/tls"
	"errors"
	"math"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// withPrefix returns a request that needs no leader.
func withPrefix(prefix string, keysOnly bool) *pb.RangeRequest {
	end := []byte(prefix + "\xff")
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: end, KeysOnly: keysOnly, Serializable: true}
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
	resp, err := pb.NewKVClient(conn).Range(ctx, r, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	return resp.GetKvs(), err
}

// read connects as k3s does, and asks the first endpoint that answers.
func (d Datastore) read(ctx context.Context, r *pb.RangeRequest) (keys []*mvccpb.KeyValue, err error) {
	client, err := d.tlsConfig()
	if err != nil {
		return nil, err
	}
	err = errors.New("it has no etcd URL")
	for _, e := range parseEndpoints(strings.Split(d.Endpoint, ",")) {
		if keys, err = readKeys(ctx, e, client, r); err == nil {
			break
		}
	}
	return keys, err
}

// HasObjects reports whether the endpoint has objects of Kubernetes.
func (d Datastore) HasObjects(ctx context.Context) (bool, error) {
	request := withPrefix(d.Prefix(), true)
	request.Limit = 1
	keys, err := d.read(ctx, request)
	return len(keys) > 0, err
}

// listKeys is the Lister of the endpoint.
func (d Datastore) listKeys(ctx context.Context, prefix string, keysOnly bool) ([]*mvccpb.KeyValue, error) {
	return d.read(ctx, withPrefix(prefix, keysOnly))
}

// At returns the settings with another endpoint and its files, which are meant for limpet.
func (d Datastore) At(endpoint, ca, cert, key string) Datastore {
	return Datastore{Endpoint: endpoint, CA: ca, Cert: cert, Key: key, ForLimpet: true, values: d.values}
}
