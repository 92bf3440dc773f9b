package raftfsm

import "limpet/raftfsm/internal/entry"

// WitnessFormat is the format that all members must read before a witness joins. BoardsFormat is the
// newest one that is written without a witness and a backup.
const (
	WitnessFormat = 10
	BoardsFormat  = 8
)

// EntryFormat is the newest format that this program reads and writes. It does not change while the
// program runs.
var EntryFormat = entry.LimitFormat(formatLimit)

// formatLimit is for test builds that act as an older limpet: it is the newest format that the
// older one knew. If it is empty, there is no limit.
//
//	go build -ldflags "-X limpet/raftfsm.formatLimit=1"
var formatLimit string
