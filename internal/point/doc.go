// Package point answers: at which places can a test delay a member, make it fail, or switch it off?
//
// A point is a file operation, or a step between two of them. It has a name and a path. The path tells package sim
// which machine and which disk the point belongs to, so no Config needs a hook.
//
// Each sync is reported to Synced, so that package pointtest knows what would survive a power cut.
//
// Each new member gets its ID through ID, so that a seed can decide it.
//
// The shipped binaries are built with the tag nopoints. There, At and Step are empty, and Mutex is sync.Mutex.
package point
