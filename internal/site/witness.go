package site

import "path/filepath"

// A witness follows a cluster that is known to replace its own. For any other cluster, the operator must allow it to
// drop its log and its vote. A file in its data directory does that, without a restart.

// NeedsEmptyLog ends the reason of a witness that waits for that file.
const NeedsEmptyLog = "It can only join with an empty log"

// BeforeRejoinCommand stands between that reason and the command, in the status of the witness.
const BeforeRejoinCommand = ". To allow that, run: "

// WitnessDir is the data directory of an installed witness, unless the operator has chosen another one.
const WitnessDir = "/var/lib/limpet-witness"

// WitnessRejoinFile returns that file for the witness with this ID. It has no effect once the witness has a new ID.
func WitnessRejoinFile(dir string, id uint64) string {
	return filepath.Join(dir, "rejoin-"+ID(id).String())
}
