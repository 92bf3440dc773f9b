// Package sourcemember answers from which member of a running cluster a command copies.
package sourcemember
