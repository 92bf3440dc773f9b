package api

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"limpet/internal/wait"
)

// gatewayRequests has the HTTP requests that the gateway handles, by their numbers.
type gatewayRequests struct {
	last atomic.Uint64
	open sync.Map // string to *gatewayRequest
}

type gatewayRequest struct {
	ctx     context.Context
	written chan struct{} // holds one: the gateway has written a message of a stream
}

// requestKey is the metadata with the number of the gateway's request.
const requestKey = "limpet-request"

// add adds a request until ctx ends, and returns its number.
func (r *gatewayRequests) add(ctx context.Context) string {
	id := strconv.FormatUint(r.last.Add(1), 10)
	r.open.Store(id, &gatewayRequest{ctx, make(chan struct{}, 1)})
	context.AfterFunc(ctx, func() { r.open.Delete(id) })
	return id
}

func isFromGateway(call context.Context) bool {
	p, ok := peer.FromContext(call)
	return ok && p.Addr.Network() == gatewayNetwork
}

// of returns the HTTP request for which the gateway makes a call; nil if the call does not come from the gateway.
func (r *gatewayRequests) of(call context.Context) *gatewayRequest {
	if !isFromGateway(call) {
		return nil
	}
	return r.find(metadata.ValueFromIncomingContext(call, requestKey))
}

// find returns the request for the values of requestKey, or nil.
func (r *gatewayRequests) find(ids []string) *gatewayRequest {
	if len(ids) == 0 {
		return nil
	}
	found, _ := r.open.Load(ids[len(ids)-1]) // the gateway adds the last one
	request, _ := found.(*gatewayRequest)
	return request
}

// GatewayMetadata returns the metadata that the gateway adds to its calls for r: the client's address, and
// the number of the request.
func (s *answerMemory) GatewayMetadata(r *http.Request) metadata.MD {
	return metadata.Pairs(RemoteKey, r.RemoteAddr, requestKey, s.requests.add(r.Context()))
}

// GatewayWritten must be called each time the gateway has written a message of a stream. ctx is that of its call.
func (s *answerMemory) GatewayWritten(ctx context.Context) {
	md, _ := metadata.FromOutgoingContext(ctx)
	if request := s.requests.find(md.Get(requestKey)); request != nil {
		wait.Signal(request.written)
	}
}

// gatewayStream is a stream of the gateway. It sends one message at a time, so that none pile up in the gateway.
type gatewayStream struct {
	grpc.ServerStream
	written <-chan struct{}
}

// SendMsg implements grpc.ServerStream. It returns when the gateway has written the message to its client.
func (s *gatewayStream) SendMsg(m any) error {
	if held, ok := m.(*heldMessage); ok {
		defer held.hold.Close()
		m = &heldMessage{data: held.data}
	}
	if err := s.ServerStream.SendMsg(m); err != nil {
		return err
	}
	if !wait.For(s.Context().Done(), s.written) {
		return context.Cause(s.Context())
	}
	return nil
}
