package txn

import (
	"strconv"

	"limpet/auth"
)

// eachRecord calls set for each record from which Load would make this state. By that, the store replaces records
// that its disk has damaged.
func (st *State) eachRecord(set func(kind, name string, data []byte)) {
	for id, ttl := range st.leases {
		set(LeaseRecord(Lease{id, ttl}))
	}
	for a := range st.alarms {
		set(recordAlarm, a.name(), encode(a))
	}
	for id, m := range st.members {
		set(recordMember, strconv.FormatUint(id, 16), encode(m))
	}
	for id := range st.removed {
		set(recordRemoved, strconv.FormatUint(id, 16), []byte("{}"))
	}
	if st.cluster.Cluster != 0 {
		set(recordCluster, "cluster", encode(st.cluster))
	}
	if st.rotation != (Rotation{}) {
		set(recordRotation, "rotation", encode(st.rotation))
	}
	if st.backup != nil {
		set(recordBackup, recordBackup, encode(st.backup))
	}
	for _, r := range st.rules.Records(auth.NewRules()) {
		set(r.Kind, r.Name, r.Data)
	}
	st.v2.EachRecord(set)
}
