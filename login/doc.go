// Package login answers: which user does a password or a token belong to?
//
// Clients of etcd's v3 API send a password once and get a token for further requests. There are two
// kinds of tokens:
//
//   - Simple tokens are issued through the log, so that all members know them. They are kept in
//     memory only, as digests.
//   - JWTs are signed. A member checks the signature and stores nothing.
//
// Clients of etcd's v2 API have no tokens and send the password with each request. The last correct
// password of a user is cached, as bcrypt is slow.
//
// Passwords are stored as bcrypt hashes. The number of different wrong passwords from the same host is limited.
package login
