// Package kubeobject answers: what is in this object of Kubernetes, and who wrote it?
//
// It parses the value that a kube-apiserver stores, protobuf or JSON, and expects any bytes there. Read takes only
// the type and the writers; JSON decodes all fields, and Manifest those for kubectl apply. The package is pure.
package kubeobject

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Object has what is known of an object. The client that wrote the object has chosen all values except
// Encrypted, so they may be anything.
type Object struct {
	APIVersion string
	Kind       string
	// Encrypted is the provider with which the value is encrypted, such as aescbc. Then nothing else is
	// known.
	Encrypted string

	entries        []Entry
	replicas       int64 // only valid for the kinds that have a scale subresource
	isBeingDeleted bool
}

// Entry is one of an object's managedFields. It says who wrote some of the fields.
type Entry struct {
	Manager     string    `json:"manager"`
	Operation   string    `json:"operation"`   // Apply or Update
	Subresource string    `json:"subresource"` // such as status; empty: the object itself
	Time        time.Time `json:"time"`
}

// HasEntries reports whether the object has managedFields. o may be nil.
func (o *Object) HasEntries() bool { return o != nil && len(o.entries) > 0 }

// maxEntries bounds the managedFields that are read, and so the cost of Write.Writer. Real objects have a few.
const maxEntries = 256

const (
	protobufPrefix  = "k8s\x00"
	encryptedPrefix = "k8s:enc:"
)

// Read returns the object in value; nil if there is none.
func Read(value []byte) *Object {
	switch {
	case bytes.HasPrefix(value, []byte(encryptedPrefix)):
		provider, _, _ := strings.Cut(string(value[len(encryptedPrefix):min(len(value), len(encryptedPrefix)+64)]), ":")
		if provider == "" {
			return nil
		}
		return &Object{Encrypted: provider}
	case bytes.HasPrefix(value, []byte(protobufPrefix)):
		return readProtobuf(value[len(protobufPrefix):])
	case bytes.HasPrefix(bytes.TrimLeft(value, " \t\r\n"), []byte("{")):
		return readJSON(value)
	}
	return nil
}

// Numbers of fields, from generated.proto in pkg/runtime and in pkg/apis/meta/v1 of k8s.io/apimachinery. Every
// object has its metadata in field 1.
const (
	unknownType = 1 // runtime.Unknown
	unknownRaw  = 2

	typeAPIVersion = 1 // runtime.TypeMeta
	typeKind       = 2

	objectMeta = 1
	objectSpec = 2

	specReplicas = 1 // of Deployment, StatefulSet, ReplicaSet and ReplicationController

	metaDeletionTimestamp = 9 // ObjectMeta
	metaManagedFields     = 17

	entryManager     = 1 // ManagedFieldsEntry
	entryOperation   = 2
	entryTime        = 4
	entrySubresource = 8

	timeSeconds = 1 // Time
	timeNanos   = 2
)

// parseFields calls message for each field of msg with bytes, and number for each field with a varint. Either
// function may be nil. It returns false if msg is not a valid protobuf message.
func parseFields(msg []byte, message func(n protowire.Number, b []byte), number func(n protowire.Number, v uint64)) bool {
	for len(msg) > 0 {
		n, kind, size := protowire.ConsumeField(msg)
		if size < 0 {
			return false
		}
		_, _, tagSize := protowire.ConsumeTag(msg)
		switch {
		case kind == protowire.BytesType && message != nil:
			b, _ := protowire.ConsumeBytes(msg[tagSize:])
			message(n, b)
		case kind == protowire.VarintType && number != nil:
			v, _ := protowire.ConsumeVarint(msg[tagSize:])
			number(n, v)
		}
		msg = msg[size:]
	}
	return true
}

// readProtobuf reads an object from a runtime.Unknown.
func readProtobuf(unknown []byte) *Object {
	o := new(Object)
	var object []byte
	valid := parseFields(unknown, func(n protowire.Number, b []byte) {
		switch n {
		case unknownType:
			parseFields(b, func(n protowire.Number, b []byte) {
				switch n {
				case typeAPIVersion:
					o.APIVersion = string(b)
				case typeKind:
					o.Kind = string(b)
				}
			}, nil)
		case unknownRaw:
			object = b
		}
	}, nil)
	if !valid || o.Kind == "" {
		return nil
	}
	parseFields(object, func(n protowire.Number, b []byte) {
		switch n {
		case objectMeta:
			parseFields(b, o.readMetaField, nil)
		case objectSpec:
			parseFields(b, nil, o.readSpecField)
		}
	}, nil)
	return o
}

func (o *Object) readMetaField(n protowire.Number, b []byte) {
	switch {
	case n == metaDeletionTimestamp:
		o.isBeingDeleted = len(b) > 0
	case n == metaManagedFields && len(o.entries) < maxEntries:
		o.entries = append(o.entries, readEntry(b))
	}
}

func (o *Object) readSpecField(n protowire.Number, v uint64) {
	if n == specReplicas {
		o.replicas = int64(v)
	}
}

// readEntry reads an entry from a ManagedFieldsEntry.
func readEntry(b []byte) Entry {
	var e Entry
	parseFields(b, func(n protowire.Number, b []byte) {
		switch n {
		case entryManager:
			e.Manager = string(b)
		case entryOperation:
			e.Operation = string(b)
		case entrySubresource:
			e.Subresource = string(b)
		case entryTime:
			e.Time = readTime(b)
		}
	}, nil)
	return e
}

func readTime(b []byte) time.Time {
	var seconds, nanos int64
	parseFields(b, nil, func(n protowire.Number, v uint64) {
		switch n {
		case timeSeconds:
			seconds = int64(v)
		case timeNanos:
			nanos = int64(int32(v))
		}
	})
	return time.Unix(seconds, nanos).UTC()
}

// readJSON reads an object from JSON.
func readJSON(value []byte) *Object {
	var object struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
		Metadata   struct {
			ManagedFields [maxEntries]json.RawMessage `json:"managedFields"` // further ones are skipped
			Deleted       any                         `json:"deletionTimestamp"`
		} `json:"metadata"`
		Spec json.RawMessage `json:"spec"`
	}
	if json.Unmarshal(value, &object) != nil || object.APIVersion == "" || object.Kind == "" {
		return nil
	}

	var spec struct{ Replicas int64 }
	_ = json.Unmarshal(object.Spec, &spec) // the spec of a custom resource may have any type
	o := &Object{APIVersion: object.APIVersion, Kind: object.Kind, replicas: spec.Replicas}
	o.isBeingDeleted = object.Metadata.Deleted != nil
	for _, raw := range object.Metadata.ManagedFields {
		var e Entry
		if raw != nil && json.Unmarshal(raw, &e) == nil {
			o.entries = append(o.entries, e)
		}
	}
	return o
}
