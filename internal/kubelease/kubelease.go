// Package kubelease answers: is this value a Lease of Kubernetes, who holds it, and for how long?
//
// It reads the value that a kube-apiserver stores, protobuf or JSON, and expects any bytes there. It does not look at
// the key, whose prefix is a setting of the API server. An encrypted Lease is not recognised. The package is pure.
package kubelease

import (
	"bytes"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The API server begins every Lease with the same bytes. So any other value costs only two comparisons.
const (
	protobufMagic  = "k8s\x00"
	protobufPrefix = protobufMagic + "\x0a\x1f\x0a\x16coordination.k8s.io/v1\x12\x05Lease"
	jsonPrefix     = `{"kind":"Lease","apiVersion":"coordination.k8s.io/v1",`
)

// maxBytes bounds the cost of Read. A real Lease has about 500 bytes.
const maxBytes = 16 << 10

// Numbers of fields, from generated.proto in k8s.io/apimachinery/pkg/runtime and k8s.io/api/coordination/v1.
const (
	unknownRaw   = 2 // runtime.Unknown
	leaseSpec    = 2 // Lease
	specHolder   = 1 // LeaseSpec
	specDuration = 2
)

// Lease has the two fields of a Lease's spec that say who may renew it, and how soon.
type Lease struct {
	Holder  string `json:"holderIdentity"` // empty: the Lease is free
	Seconds int32  `json:"leaseDurationSeconds"`
}

// Read returns the Lease in value, and false if value is anything else.
func Read(value []byte) (Lease, bool) {
	switch {
	case len(value) > maxBytes:
		return Lease{}, false
	case bytes.HasPrefix(value, []byte(protobufPrefix)):
		return readProtobuf(value[len(protobufMagic):])
	case bytes.HasPrefix(value, []byte(jsonPrefix)):
		var object struct{ Spec Lease }
		if json.Unmarshal(value, &object) != nil {
			return Lease{}, false
		}
		return object.Spec, true
	}
	return Lease{}, false
}

// Renews reports whether l has a holder and a duration, and the same holder as its previous version.
func (l Lease) Renews(previous Lease) bool {
	return l.Holder != "" && l.Seconds > 0 && l.Holder == previous.Holder
}

// MaxHold is the longest time that a renewal waits for other writes. An API server gives a request five seconds.
const MaxHold = 900 * time.Millisecond

// Hold returns how long a renewal of l may wait for other writes: limit, but at most a fifteenth of l's duration.
func (l Lease) Hold(limit time.Duration) time.Duration {
	return min(limit, max(0, time.Duration(l.Seconds)*time.Second/15))
}

// readProtobuf reads a Lease from a runtime.Unknown.
func readProtobuf(unknown []byte) (Lease, bool) {
	spec := field(field(unknown, unknownRaw, protowire.BytesType), leaseSpec, protowire.BytesType)
	seconds, _ := protowire.ConsumeVarint(field(spec, specDuration, protowire.VarintType))
	return Lease{Holder: string(field(spec, specHolder, protowire.BytesType)), Seconds: int32(seconds)}, spec != nil
}

// field returns the content of the last field of msg with this number and type. It returns nil if there is none, or
// if msg is not a valid message.
func field(msg []byte, number protowire.Number, kind protowire.Type) (content []byte) {
	for len(msg) > 0 {
		n, k, size := protowire.ConsumeField(msg)
		if size < 0 {
			return nil
		}
		if n == number && k == kind {
			_, _, tagSize := protowire.ConsumeTag(msg)
			content = msg[tagSize:size]
			if kind == protowire.BytesType {
				content, _ = protowire.ConsumeBytes(content)
			}
		}
		msg = msg[size:]
	}
	return content
}
