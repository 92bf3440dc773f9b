package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"

	"limpet/txn"
)

// An entry is one raft log entry. It has a batch of commands, which share one time.
//
//	byte  0      format: 1, 2, 4, 6, 8, 10 or 12
//	byte  1-8    ID of the member that proposed it, big endian
//	byte  9-16   the proposer's number for the batch, big endian
//	byte 17-24   the proposer's wall clock, Unix milliseconds, big endian
//	then, for each command, of which there are at most maxBatchCount:
//	byte         kind (txn)
//	uvarint      length
//	bytes        the command
//	then, from format 2 on:
//	4 bytes      CRC-32C of all bytes before, big endian
//
// Format 2 has added the checksum, because raft-wal does not check what it reads and SD cards lose
// data. Formats 4 to 12 have the same layout, but more kinds of commands:
//
//   - 6 has those of etcd's v2 API.
//   - 8 has reports of members that leave their peer URLs as they are, or tell which restore made
//     their data.
//   - 10 has members that are witnesses. It is written only while there is one, so that other
//     clusters can go back to an older limpet.
//   - 12 has the settings of the backup. Only an entry with that command has this format.
//
// There are no odd formats after 1. Otherwise a single flipped bit could turn a format into 1,
// which has no checksum.
//
// A format is only written when all members can read it. So members of two versions can run
// together during an upgrade. An entry of an unknown format stops the member before it changes
// anything: then the newer limpet must first be installed everywhere.
const (
	newestFormat     = backupFormat
	v2Format         = 6
	partReportFormat = 8
	backupFormat     = 12
	entryHeaderBytes = 25
	entrySumBytes    = 4
)

// WitnessFormat is the format that all members must read before a witness joins. BoardsFormat is the
// newest one that is written without a witness and a backup.
const (
	WitnessFormat = 10
	BoardsFormat  = 8
)

// EntryFormat is the newest format that this program reads and writes. It does not change while the
// program runs.
var EntryFormat = limitFormat(formatLimit)

// formatLimit is for test builds that act as an older limpet: it is the newest format that the
// older one knew. If it is empty, there is no limit.
//
//	go build -ldflags "-X limpet/raftfsm.formatLimit=1"
var formatLimit string

// limitFormat returns newestFormat, or the limit if that is lower.
func limitFormat(limit string) int {
	if n, err := strconv.Atoi(limit); err == nil && n >= 1 {
		return min(n, newestFormat)
	}
	return newestFormat
}

var (
	errMalformedEntry = errors.New("raftfsm: malformed log entry")
	errNewerFormat    = errors.New("raftfsm: log entry of a newer limpet")
)

type entryHead struct {
	format byte
	member uint64
	batch  uint64
	time   int64
}

func appendHead(b []byte, h entryHead) []byte {
	b = append(b, h.format)
	b = binary.BigEndian.AppendUint64(b, h.member)
	b = binary.BigEndian.AppendUint64(b, h.batch)
	return binary.BigEndian.AppendUint64(b, uint64(h.time))
}

// appendSum adds the checksum to an entry, from format 2 on.
func appendSum(b []byte) []byte {
	if b[0] < 2 {
		return b
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// checkFormat returns an error if this program does not know the format of the entry.
func checkFormat(b []byte) error {
	if len(b) > 0 && int(b[0]) > EntryFormat {
		return fmt.Errorf("%w: format %d, this program knows %d: upgrade limpet", errNewerFormat, b[0], EntryFormat)
	}
	return nil
}

// verifySum returns an error if the entry is damaged, or if this program does not know its format.
// It accepts an entry without a checksum, which decodeHead will check.
func verifySum(b []byte) error {
	if err := checkFormat(b); err != nil {
		return err
	}
	if len(b) < entryHeaderBytes+entrySumBytes || b[0] < 2 {
		return nil
	}
	body, sum := b[:len(b)-entrySumBytes], binary.BigEndian.Uint32(b[len(b)-entrySumBytes:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return fmt.Errorf("%w: checksum %08x, want %08x: it was damaged on the disk or on the way", errMalformedEntry, got, sum)
	}
	return nil
}

// decodeHead returns the head of an entry, and its commands still encoded.
func decodeHead(b []byte) (h entryHead, rest []byte, err error) {
	if len(b) < entryHeaderBytes {
		return h, nil, fmt.Errorf("%w: %d bytes, want at least %d", errMalformedEntry, len(b), entryHeaderBytes)
	}
	if err := checkFormat(b); err != nil {
		return h, nil, err
	}
	rest = b[entryHeaderBytes:]
	switch b[0] {
	case 1:
	case 2, 4, 6, 8, 10, 12:
		if len(rest) < entrySumBytes {
			return h, nil, fmt.Errorf("%w: %d bytes, want at least %d", errMalformedEntry, len(b), entryHeaderBytes+entrySumBytes)
		}
		if err := verifySum(b); err != nil {
			return h, nil, err
		}
		rest = rest[:len(rest)-entrySumBytes]
	default:
		return h, nil, fmt.Errorf("%w: format %d", errMalformedEntry, b[0])
	}
	h.format = b[0]
	h.member = binary.BigEndian.Uint64(b[1:])
	h.batch = binary.BigEndian.Uint64(b[9:])
	h.time = int64(binary.BigEndian.Uint64(b[17:]))
	return h, rest, nil
}

func appendCommand(b []byte, kind byte, data []byte) []byte {
	b = append(b, kind)
	b = binary.AppendUvarint(b, uint64(len(data)))
	return append(b, data...)
}

func decodeCommands(b []byte) ([]txn.Command, error) {
	var cmds []txn.Command
	for len(b) > 0 {
		if len(cmds) == maxBatchCount { // a command of two bytes needs a hundred in memory
			return nil, fmt.Errorf("%w: command %d: a batch has at most %d", errMalformedEntry, len(cmds), maxBatchCount)
		}
		kind := b[0]
		n, w := binary.Uvarint(b[1:])
		if w <= 0 || n > uint64(len(b)-1-w) {
			return nil, fmt.Errorf("%w: command %d claims %d bytes, %d are left", errMalformedEntry, len(cmds), n, len(b)-1)
		}
		b = b[1+w:]
		cmd, err := txn.Decode(kind, b[:n])
		if err != nil {
			return nil, fmt.Errorf("%w: command %d: %w", errMalformedEntry, len(cmds), err)
		}
		cmds = append(cmds, cmd)
		b = b[n:]
	}
	return cmds, nil
}

// checkEntry returns an error if the entry of another member cannot be applied. Such an entry would
// stop every member.
func checkEntry(b []byte) error {
	_, rest, err := decodeHead(b)
	if err == nil {
		_, err = decodeCommands(rest)
	}
	return err
}
