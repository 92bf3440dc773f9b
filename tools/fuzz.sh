#!/bin/sh
# Runs each fuzz target that git tracks, in all modules, and goes on after a failure. make fuzz sets these:
#   FUZZTIME  the time for each target
#   MINUTES   the time for all targets together, without compiling; it replaces FUZZTIME
#   RUN       a pattern that selects targets by file or name
set -eu
cd "$(dirname "$0")/.."

if ! targets=$(git grep -oE '^func Fuzz\w*' -- '*_test.go' | sed 's/:func /:/' | grep -E -e "$RUN"); then
	echo "no fuzz target matches '$RUN'" >&2
	exit 1
fi
[ -z "$MINUTES" ] || FUZZTIME=$((MINUTES * 60000 / $(echo "$targets" | wc -l)))ms

# The fuzzer of Go 1.26 can report the end of its time as a failure (golang/go#75804).
export GOTOOLCHAIN=go1.27.3

failed=''
for target in $targets; do
	folder=$(dirname "$target") name=${target#*:}
	echo "== $folder $name, $FUZZTIME"
	"$GO" test -C "$folder" -run '^$' -fuzz "^$name\$" -fuzztime "$FUZZTIME" -fuzzminimizetime 10x . && continue
	failed="$failed $folder.$name"
	# A machine in CI keeps only its log, so the failing input is printed.
	git ls-files --others "$folder/testdata/fuzz/$name" | xargs -r tail -v -n +1
done
if [ -n "$failed" ]; then
	echo "FAIL:$failed" >&2
	exit 1
fi
