package api

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// CallMetrics counts gRPC calls, with the names and labels of go-grpc-middleware, which etcd uses. That library
// only counts in interceptors, and finds each counter by its labels, which costs more than a small call.
type CallMetrics struct {
	methods map[string]*methodMetrics // by full name
}

type methodMetrics struct {
	started, received, sent prometheus.Counter
	handled                 [codes.Unauthenticated + 1]prometheus.Counter // by code
	took                    prometheus.Observer                           // may be nil
}

// Register creates the metrics of all methods. Call it once, before they are served.
func (c *CallMetrics) Register(reg prometheus.Registerer, services map[string]grpc.ServiceInfo, withHistograms bool) {
	names := []string{"grpc_type", "grpc_service", "grpc_method"}
	counters := func(name, help string, more ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, append(names, more...))
		reg.MustRegister(v)
		return v
	}
	started := counters("grpc_server_started_total", "Total number of RPCs started on the server.")
	handled := counters("grpc_server_handled_total", "Total number of RPCs completed on the server, regardless of success or failure.", "grpc_code")
	received := counters("grpc_server_msg_received_total", "Total number of RPC stream messages received on the server.")
	sent := counters("grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server.")
	took := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "grpc_server_handling_seconds", Help: "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
	}, names)
	if withHistograms {
		reg.MustRegister(took)
	}
	c.methods = make(map[string]*methodMetrics)
	for service, info := range services {
		for _, method := range info.Methods {
			labels := []string{callType(method), service, method.Name}
			m := &methodMetrics{started: started.WithLabelValues(labels...), received: received.WithLabelValues(labels...), sent: sent.WithLabelValues(labels...)}
			for code := range m.handled {
				m.handled[code] = handled.WithLabelValues(append(labels, codes.Code(code).String())...)
			}
			if withHistograms {
				m.took = took.WithLabelValues(labels...)
			}
			c.methods["/"+service+"/"+method.Name] = m
		}
	}
}

func callType(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream && m.IsServerStream:
		return "bidi_stream"
	case m.IsClientStream:
		return "client_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// UnaryInterceptor counts a unary call.
func (c *CallMetrics) UnaryInterceptor(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	m, began := c.methods[info.FullMethod], time.Now()
	m.startUnary()
	resp, err := handler(ctx, req)
	m.endUnary(began, err)
	return resp, err
}

// StreamInterceptor counts a stream and its messages.
func (c *CallMetrics) StreamInterceptor(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	m, began := c.methods[info.FullMethod], time.Now()
	m.started.Inc()
	err := handler(srv, &countedStream{ss, m})
	m.end(began, err)
	return err
}

func (m *methodMetrics) startUnary() {
	m.started.Inc()
	m.received.Inc()
}

func (m *methodMetrics) endUnary(began time.Time, err error) { m.end(began, countSuccess(m.sent, err)) }

func (m *methodMetrics) end(began time.Time, err error) {
	st, ok := status.FromError(err)
	if !ok || st.Code() > codes.Unauthenticated {
		st = status.FromContextError(err)
	}
	m.handled[st.Code()].Inc()
	if m.took != nil {
		m.took.Observe(time.Since(began).Seconds())
	}
}

// countSuccess adds one to c if err is nil, and returns err.
func countSuccess(c prometheus.Counter, err error) error {
	if err == nil {
		c.Inc()
	}
	return err
}

type countedStream struct {
	grpc.ServerStream
	metrics *methodMetrics
}

// SendMsg implements grpc.ServerStream.
func (s *countedStream) SendMsg(m any) error {
	return countSuccess(s.metrics.sent, s.ServerStream.SendMsg(m))
}

// RecvMsg implements grpc.ServerStream.
func (s *countedStream) RecvMsg(m any) error {
	return countSuccess(s.metrics.received, s.ServerStream.RecvMsg(m))
}
