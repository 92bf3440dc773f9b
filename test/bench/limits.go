package main

// limits has one sentence for each row on what limits limpet there, unless that is the card or the network.
// After a change, run go run . -render.
var limits = map[string]string{
	"put1":    "Each put waits for one sync of the log and one round trip.",
	"put200":  "Puts share their syncs, so the limit is the CPU, which the server shares with the load generator.",
	"put1000": "The load generator takes twice as much of the shared cores as the server.",
	"txn200":  "An update costs a put, a comparison of the revision, and a deadline.",
	"get200":  "The load generator takes more of the shared cores than the server.",
	"list":    "The rows come from the cache, and decoding them costs the client more than sending them costs the server.",
	"watch":   "Each watcher needs a message of its own, which the load generator decodes on the same cores.",
	"rss":     "Memory holds the index of all keys, the newest revisions, caches and the used pages of the binary.",
	"idle":    "Each group of writes needs one sync of the log, which writes at least one block.",
	"restart": "The index of the keys is rebuilt from SQLite.",
	"join":    "Both sides hash the database, and the receiver checks all its pages and rows, which etcd does not.",
	"size":    "The binary contains SQLite, gRPC, etcdctl and an S3 client.",
	"calls":   "A row that is in neither the tail nor the row cache costs a search in SQLite, and often a system call.",

	"put4k":    "A value is written to raft's log and to the database.",
	"put16k":   "The cost is that of moving bytes: from the socket, to raft's log, and to the database.",
	"rollout":  "The load generator, which also decodes the events, shares the cores with the server.",
	"get16k":   "Most gets miss the row cache and read SQLite, where etcd has its file mapped.",
	"get1m":    "Nearly all gets miss the row cache and read SQLite, where etcd has its file mapped.",
	"cap1m":    "The index of all keys is in memory.",
	"captrace": "The used pages of the binary, the connections and the watches need most of it.",
	"restore":  "limpet inserts and checks each row, where litestream copies pages.",

	"rolloutx3": "Three members log and apply each write on the cores that they share with the load generator.",

	"put1x3":      "Two of three puts go through a follower, which waits for four messages: entry to the leader, append, answer and commit.",
	"put200x3":    "Three members log and apply each put on the cores that they share with the load generator.",
	"lead1x3":     "Each put waits for a sync at the leader and at one follower.",
	"get200x3":    "Each batch of gets waits until a majority has confirmed the leader.",
	"follow":      "A follower sends the event only after the leader has reported the commit.",
	"kill":        "The kernel closes the leader's connections, so the election starts without a timeout.",
	"term":        "Writes wait while the leader transfers its leadership.",
	"freeze":      "The connections stay open, so the followers wait for the election timeout.",
	"rest":        "Heartbeats wake the members even without requests.",
	"stall":       "The holder pauses for 2 s after each answer, and a leader must notice the stall and hand over.",
	"device1x3":   "Each member writes and flushes at least one block for each put.",
	"device200x3": "Each member writes a value to raft's log and to the database.",

	"conns":    "Each connection needs buffers, and with more connections fewer answers share a system call.",
	"watchers": "The cost of an event grows with the number of messages, one for each watcher.",
	"tls":      "The server and the load generator encrypt and decrypt each record on the same cores.",
}
