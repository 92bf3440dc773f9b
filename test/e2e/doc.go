// Package e2e tests that clients get the same results from limpet as from etcd.
//
// The tests run the real programs as child processes, on free ports of 127.0.0.1, and connect to them like
// clients:
//
//   - side by side: the same generated requests to both servers, with every answer compared (package side);
//   - crash: kill -9 under load, many times; no acknowledged write may be missing;
//   - hostile: idle connections, invalid data and slow readers; the server must continue and stay small;
//   - cli: flags, variables and files, and the error messages of starts that fail.
//
// With E2E_SUBJECT=etcd, a second etcd takes limpet's place. This checks the tests: they must find no
// difference.
//
// See TARGETS.md for the other variables.
package e2e
