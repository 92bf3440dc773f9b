package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Kinds of records for rules.
const (
	RecordUser = "user"
	RecordRole = "role"
	RecordAuth = "auth" // only one, without a name
)

// Record is a part of the rules as it is stored. Data is JSON; nil: the record is deleted.
type Record struct {
	Kind, Name string
	Data       []byte
}

type authRecord struct {
	Enabled  bool   `json:"enabled"`
	Revision uint64 `json:"revision"`
}

// Records returns the records in which r differs from the rules before.
func (r *Rules) Records(before *Rules) []Record {
	if r == before {
		return nil
	}
	out := changed(RecordUser, before.users, r.users)
	out = append(out, changed(RecordRole, before.roles, r.roles)...)
	return append(out, Record{Kind: RecordAuth, Data: encode(authRecord{r.enabled, r.revision})})
}

// changed compares two maps whose values are immutable.
func changed[T any](kind string, before, after map[string]*T) []Record {
	var out []Record
	for name, v := range after {
		if before[name] != v {
			out = append(out, Record{kind, name, encode(v)})
		}
	}
	byName := func(a, b Record) int { return strings.Compare(a.Name, b.Name) }
	slices.SortFunc(out, byName)

	kept := len(out)
	for name := range before {
		if after[name] == nil {
			out = append(out, Record{Kind: kind, Name: name})
		}
	}
	slices.SortFunc(out[kept:], byName)
	return out
}

func encode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("auth: %T: %v", v, err)) // strings and numbers only
	}
	return data
}

// Load adds a record to rules that are not in use yet.
func (r *Rules) Load(kind, name string, data []byte) error {
	var err error
	switch kind {
	case RecordUser:
		u := new(User)
		err = json.Unmarshal(data, u)
		r.users[name] = u
	case RecordRole:
		role := new(Role)
		err = json.Unmarshal(data, role)
		r.roles[name] = role
	case RecordAuth:
		var a authRecord
		err = json.Unmarshal(data, &a)
		r.enabled, r.revision = a.Enabled, a.Revision
	default:
		err = errors.New("unknown kind")
	}
	if err != nil {
		return fmt.Errorf("auth: %s record %q: %w", kind, name, err)
	}
	return nil
}
