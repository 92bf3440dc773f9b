package ops

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// alwaysZero is the value of metrics whose cause limpet does not have. They exist because dashboards and
// alert rules name them.
func alwaysZero() float64 { return 0 }

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (m *Metrics) gauges() []scrapedMetric {
	src := &m.src
	return []scrapedMetric{
		{"etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.", func() float64 { return boolToFloat(src.Node.Leader() != 0) }},
		{"etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.", func() float64 { return boolToFloat(src.Node.Leader() == src.MemberID) }},
		{"etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.", func() float64 { self := src.Node.Membership().Self; return boolToFloat(self != nil && self.Learner) }},
		{"etcd_server_proposals_committed_total", "The total number of consensus proposals committed.", func() float64 { return float64(src.Node.Status().Committed) }},
		{"etcd_server_proposals_applied_total", "The total number of consensus proposals applied.", func() float64 { return float64(src.Store.Applied()) }},
		{"etcd_server_proposals_pending", "The current number of pending proposals to commit.", func() float64 { return float64(src.Node.Status().Pending) }},
		{"etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.", func() float64 { return float64(src.QuotaBytes) }},
		{"etcd_server_snapshot_apply_in_progress_total", "1 if the server is applying the incoming snapshot. 0 if none.", alwaysZero},
		{"etcd_mvcc_db_total_size_in_bytes", "Total size of the database in bytes, " +
			"including data that is not written yet.", func() float64 { return float64(src.Store.Stats().Size) }},
		{"etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the database in bytes, without free pages.",
			func() float64 { return float64(src.Store.Stats().SizeInUse) }},
		{"etcd_mvcc_db_open_read_transactions", "The number of currently open read transactions; in limpet, " +
			"each lasts for one statement.", alwaysZero},
		{"etcd_debugging_mvcc_keys_total", "Total number of keys.", func() float64 { return float64(src.Store.Stats().Keys) }},
		{"etcd_debugging_mvcc_current_revision", "The current revision of store.", func() float64 { return float64(src.Store.Rev()) }},
		{"etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.", func() float64 { return float64(src.Store.Floor()) }},
		{"etcd_debugging_mvcc_db_compaction_last", "The unix time of the last compaction; 0 if there was none since start.", func() float64 { return float64(m.lastCompact.Load()) }},
		{"etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.", func() float64 { return float64(src.Hub.Stats().Streams) }},
		{"etcd_debugging_mvcc_watcher_total", "Total number of watchers.", func() float64 { return float64(src.Hub.Stats().Watchers) }},
		{"etcd_debugging_mvcc_slow_watcher_total", "Total number of watchers that are behind and read from history.",
			func() float64 { return float64(src.Hub.Stats().Behind) }},
		{"etcd_debugging_mvcc_pending_events_total", "Total number of revisions that are queued for watchers.",
			func() float64 { return float64(src.Hub.Stats().Pending) }},
		{"etcd_debugging_mvcc_total_put_size_in_bytes", "The total size of put kv pairs seen by this member.", func() float64 { return float64(m.putBytes.Load()) }},
		{"etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.", func() float64 { return float64(m.walBytes.Load()) }},
		{"etcd_debugging_auth_revision", "The current revision of auth store.", func() float64 { return float64(src.Node.Rules().Revision()) }},
		{"etcd_debugging_store_watchers", "Count of currently active v2 watchers.", func() float64 { return float64(src.Node.V2().Stats().Watchers) }},
		{"etcd_grpc_proxy_cache_hits_total", "A metric of etcd's proxy.", alwaysZero},
		{"etcd_grpc_proxy_cache_keys_total", "A metric of etcd's proxy.", alwaysZero},
		{"etcd_grpc_proxy_cache_misses_total", "A metric of etcd's proxy.", alwaysZero},
		{"etcd_grpc_proxy_watchers_coalescing_total", "A metric of etcd's proxy.", alwaysZero},
		{"os_fd_limit", "The file descriptor limit.", func() float64 { return float64(fileLimit()) }},
		{"os_fd_used", "The number of used file descriptors.", filesOpen},
		{"limpet_tail_pending_bytes", "Bytes that are applied but not written to SQLite yet.", func() float64 { return float64(src.Store.Stats().Pending) }},
		{"limpet_raft_log_bytes", "Size of the raft log in bytes.", func() float64 { return float64(src.Node.Status().LogBytes) }},
		{"limpet_raft_log_current_write_seconds", "For how long the current write of the raft log has run; 0 if none.",
			func() float64 { return src.Node.Status().Syncing.Seconds() }},
		{"limpet_raft_durable_index", "Raft index up to which the SQLite database is synced to the disk.", func() float64 { return float64(src.Store.Durable()) }},
		{"limpet_clock_seconds", "This member's wall clock in Unix time. If it differs from the time of the scrape, a clock is wrong.", func() float64 { return float64(time.Now().UnixMilli()) / 1000 }},
		{"limpet_disk_writable", "1 if this member can write its database and its raft log, else 0.", func() float64 { return boolToFloat(src.Store.Err() == nil && src.Node.DiskErr() == nil) }},
	}
}

func (m *Metrics) counters() []scrapedMetric {
	src := &m.src
	return []scrapedMetric{
		{"etcd_mvcc_put_total", "Total number of puts seen by this member.", func() float64 { return float64(m.puts.Load()) }},
		{"etcd_mvcc_delete_total", "Total number of deletes seen by this member.", func() float64 { return float64(m.deletes.Load()) }},
		{"etcd_mvcc_txn_total", "Total number of txns seen by this member.", func() float64 { return float64(m.txns.Load()) }},
		{"etcd_network_client_grpc_sent_bytes_total", "The total number of bytes sent to grpc clients, HTTP/2 framing included.", func() float64 { return float64(m.Traffic.Sent.Load()) }},
		{"limpet_client_rejected_connections_total", "Connections of clients that failed in the TLS handshake.", func() float64 { return float64(m.Traffic.Rejected.Load()) }},
		{"etcd_network_client_grpc_received_bytes_total", "The total number of bytes received from grpc clients, HTTP/2 framing included.", func() float64 { return float64(m.Traffic.Received.Load()) }},
		{"etcd_debugging_mvcc_events_total", "Total number of events sent by this member.", func() float64 { return float64(src.Hub.Stats().Events) }},
		{"etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.", func() float64 { return float64(m.compacted.Load()) }},
		{"etcd_debugging_lease_granted_total", "The total number of granted leases.", func() float64 { return float64(m.granted.Load()) }},
		{"etcd_debugging_lease_revoked_total", "The total number of revoked leases.", func() float64 { return float64(m.revoked.Load()) }},
		{"etcd_server_leader_changes_seen_total", "The number of leader changes seen.", func() float64 { return float64(m.leaderChanges.Load()) }},
		{"etcd_server_read_indexes_failed_total", "The total number of failed read indexes seen.", func() float64 { return float64(m.readsFailed.Load()) }},
		{"etcd_server_slow_read_indexes_total", "The total number of pending read indexes not in sync with leader's or timed out read index requests.", alwaysZero},
		{"etcd_server_slow_apply_total", "The total number of slow apply requests (likely overloaded from slow disk).", alwaysZero},
		{"etcd_server_heartbeat_send_failures_total", "The total number of leader heartbeat send failures (likely overloaded from slow disk).", alwaysZero},
		{"etcd_debugging_store_expires_total", "Total number of expired v2 keys.", func() float64 { return float64(src.Node.V2().Stats().Expired) }},
		{"etcd_debugging_store_watch_requests_total", "Total number of incoming v2 watch requests.", alwaysZero},
		{"etcd_grpc_proxy_events_coalescing_total", "A metric of etcd's proxy.", alwaysZero},
	}
}

// countAlarms counts the members that have raised an alarm of this kind, as far as this member knows.
func (m *Metrics) countAlarms(kind pb.AlarmType) float64 {
	n := 0
	for _, a := range m.src.Node.Alarms() {
		if a.Type == kind {
			n++
		}
	}
	return float64(n)
}
