// Package copies has the commands that make, check and use copies of the data: backup, snapshot, restore, import,
// export, check and recover.
package copies
