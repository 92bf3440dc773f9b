//go:build linux

package main

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

const protobufMagic = "k8s\x00"

// Field numbers of ObjectMeta.
const (
	nameField        = 1
	namespaceField   = 3
	uidField         = 5
	labelsField      = 11
	annotationsField = 12
	finalizersField  = 14
)

// Object is a Kubernetes object of the API version v1.
type Object struct {
	Name, UID           string
	Namespace           string // only encoded; a real API server needs it for a Secret
	Labels, Annotations map[string]string
	Finalizers          []string
	Body                string // the encoded fields after the metadata
}

// encode returns the value that an API server would store.
func (o Object) encode(kind string) string {
	meta := field(nameField, o.Name) + field(namespaceField, o.Namespace) + field(uidField, o.UID) +
		encodeMap(labelsField, o.Labels) + encodeMap(annotationsField, o.Annotations)
	for _, name := range o.Finalizers {
		meta += field(finalizersField, name)
	}
	return protobufMagic + field(1, field(1, "v1")+field(2, kind)) + field(2, field(1, meta)+o.Body)
}

func decode(value string) Object {
	object := valueOf(strings.TrimPrefix(value, protobufMagic), 2)
	meta := valueOf(object, 1)
	return Object{
		Name: valueOf(meta, nameField), UID: valueOf(meta, uidField), Finalizers: valuesOf(meta, finalizersField),
		Labels: decodeMap(meta, labelsField), Annotations: decodeMap(meta, annotationsField),
		Body: strings.TrimPrefix(object, field(1, meta)),
	}
}

func field(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func encodeMap(number protowire.Number, entries map[string]string) (message string) {
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		message += field(number, field(1, key)+field(2, entries[key]))
	}
	return message
}

func decodeMap(message string, number protowire.Number) map[string]string {
	entries := map[string]string{}
	for _, entry := range valuesOf(message, number) {
		entries[valueOf(entry, 1)] = valueOf(entry, 2)
	}
	return entries
}

func valueOf(message string, number protowire.Number) string {
	return strings.Join(valuesOf(message, number), "")
}

func valuesOf(message string, number protowire.Number) (values []string) {
	for rest := []byte(message); ; {
		found, kind, size := protowire.ConsumeField(rest)
		if size < 0 {
			return values
		}
		if found == number && kind == protowire.BytesType {
			value, _ := protowire.ConsumeString(rest[protowire.SizeTag(number):])
			values = append(values, value)
		}
		rest = rest[size:]
	}
}
