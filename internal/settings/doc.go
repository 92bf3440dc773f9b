// Package settings answers: what is a member told to do, and can it start with that?
//
// Config is what an operator says. Start adds what a start finds out in the data directory and in the DNS: the
// member's name, addresses, tokens and certificates.
//
// Package server has aliases of Config and of the types of its fields. An exported method of these types would be
// public for good, so their helpers are functions.
package settings
