// Package released tests that the current limpet opens the data of each release, and works with the last one.
//
// # Stored data
//
// testdata/recordings has files that each release has written, together with the answers that it gave: data
// directories, a witness's folder, snapshots and backups. TestRecordings starts the current program on them, and
// compares its answers. TestFormatsAreRecorded checks that they really have each format of the table in
// docs/schema.md. These tests build no release. They need tar and zstd, and root for a sandbox that has the paths and
// ports of the recording. All keys and tokens in the recordings were made for them, and protect nothing.
//
// To record a new release:
//
//  1. Add it to the table in docs/schema.md, and to releases.All.
//  2. If it has a new format, add a row to kinds that writes and opens it, and one to formats that finds it.
//  3. As root, run this in test/e2e, and commit the new files: go test ./shipping/released -run 'TestRecord$' -record
//  4. Empty the table intendedDifferences.
//
// The recorder makes only the missing files. Never replace a committed one to make a test pass: users have such data.
// To look into a recording, use tar -xf.
//
// # The last release
//
// The other tests build the last release from the history of the repository. They mix it with the current program, and
// roll back to it. They also compare command lines, configuration, JSON, HTTP routes and metrics, and build the
// program of its embedding.md.
//
// The shell scripts in testdata/scripts run on both programs, which must give the same results. testdata/machine.sh
// explains their steps. If the manual drops a command line of the last release, add that line to a script.
// Intended differences, with their reasons, are in the table intendedDifferences.
package released
