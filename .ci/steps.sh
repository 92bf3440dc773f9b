# shellcheck shell=bash
# How .ci/run runs steps, gives second tries, and ends. tools/internal/cisteps tests this file.
# The current folder must be the top of the repository.

max_second_tries=3 # in the whole run
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
touch "$logs/table" "$logs/tried"

# step NAME COMMAND... runs a command, prints what it says when it has ended, and adds a row to the table.
# The row also has the seconds for which the command has used the processors.
step() {
	local name=$1 began=$SECONDS result=passed TIMEFORMAT='%0U + %0S'
	shift
	echo "== $name begins: $*"
	{ time "$@" >"$logs/$name" 2>&1; } 2>"$logs/$name.cpu" || result=FAILED
	(
		flock 9 # steps run side by side
		echo "== $name $result: $*"
		if [ "$result" = passed ]; then grep -E '^ok |^--- SKIP' "$logs/$name"; else said "$logs/$name"; fi
		printf '%-12s %7d %10s %7d   %s\n' "$name" $((SECONDS - began)) "$(tail -n 1 "$logs/$name.cpu")" \
			"$(grep -c '^--- PASS' "$logs/$name")" "$result" >>"$logs/table"
	) 9>"$logs/lock"
	[ "$result" = passed ]
}

# said prints a log without what tests and subtests said that passed.
said() {
	awk 'NR == FNR { if (/^ *--- FAIL/) failed[$3]; next }
		/^=== / { hide = !($3 in failed); next }
		/^(--- FAIL|FAIL|ok|panic:|fatal error:|WARNING: DATA RACE|SIG[A-Z]+: |signal: |ThreadSanitizer)/ { hide = 0 }
		!hide && !/^ *--- PASS/' "$1" "$1"
}

# red NAME REASON makes the whole run fail.
red() {
	echo "$2" >>"$logs/$1"
	echo "$logs/$1" >>"$logs/red"
}

# must is a step without which all have failed.
must() { step "$@" || echo "$logs/$1" >>"$logs/red"; }

# tests is a step that runs go test once, without cached results. Tests say their names here; make check vets them.
# Two busy cores may upset a member that an end-to-end test has started, so a few tests get a second try.
tests() {
	local name=$1 refusal package test again
	local -x GOFLAGS="${GOFLAGS:-} -v -vet=off -count=1"
	shift
	if step "$name" "$@"; then
		grep -q '^--- PASS' "$logs/$name" || red "$name" "FAIL: no test has run"
		return 0
	fi
	if ! refusal=$(reserve_second_tries "$name"); then
		red "$name" "FAIL: no second try: $refusal"
		return 0
	fi
	while read -r -u 3 package test; do
		again="second try of ${package##*/}.$test"
		must "$again" go test -C "${package#limpet/}" -count=1 -timeout 30m -run "^$test\$" .
		grep -q "^--- PASS: $test " "$logs/$again" || red "$again" "FAIL: $test has not passed"
	done 3<"$logs/$name.failed"
}

# leave_out_if_late NAME COMMAND... succeeds for a step named more-* that might not end within 90 minutes, and says so
# in the table. Such a step repeats tests of other steps, with the race detector or with more seeds.
leave_out_if_late() {
	local last_minute=55
	[ "$1" != more-api ] || last_minute=72 # it is shorter
	[[ $1 == more-* ]] && ((SECONDS > last_minute * 60)) || return 1
	printf '%-12s %26s   LEFT OUT on this slow machine: %s\n' "$1" '' "${*:2}" >>"$logs/table"
}

# reserve_second_tries NAME writes the failed tests of a step to NAME.failed. It prints a reason and fails unless all
# of them may run again.
reserve_second_tries() {
	local log=$logs/$1 package test
	said "$log" >"$log.said"
	if grep -E -m 1 'DATA RACE|panic: |panic serving |fatal error: |goroutine [0-9]+ .*\[|violation: ' "$log.said"; then
		return 1
	fi
	if ! failures "$log" >"$log.failed"; then
		echo 'a package has failed without a test, or before its last one'
		return 1
	fi
	while read -r package test; do
		if ! may_try_again "$package" "$test"; then
			echo "$package.$test is not in .ci/second-tries.txt"
			return 1
		fi
	done <"$log.failed"
	(
		flock 9
		if [ "$(cat "$logs/tried" "$log.failed" | wc -l)" -gt "$max_second_tries" ]; then
			echo "more than $max_second_tries tests have failed in this run"
			exit 1
		fi
		cat "$log.failed" >>"$logs/tried"
	) 9>"$logs/lock"
}

# failures LOG prints the package and the name of each test that failed. It fails if these do not explain the log.
# A package whose tests have all run prints a line FAIL before its last line.
failures() {
	awk '/^--- FAIL/ { failed[++n] = $3 }
		/^FAIL$/ { complete = 1 }
		/^FAIL\t/ {
			if (!n || !complete) unexplained = 1
			for (i = 1; i <= n; i++) { print $2, failed[i]; found = 1 }
			n = complete = 0
		}
		END { exit unexplained || n || !found }' "$1"
}

# may_try_again PACKAGE TEST succeeds for an end-to-end test that .ci/second-tries.txt names, with a cause.
may_try_again() {
	[[ $1 == limpet/e2e* ]] && grep -q "^${1#limpet/} $2: ." .ci/second-tries.txt
}

# stop_if_red ends the run if a step has failed.
stop_if_red() {
	# shellcheck disable=SC2119 # no further step is expected
	[ ! -e "$logs/red" ] || finish || exit
}

# finish NAME... prints the table, and fails if a step has failed or one of the named steps has no result.
# shellcheck disable=SC2120 # .ci/run gives the names
finish() {
	local name log
	for name; do
		grep -q "^$name " "$logs/table" || red "$name" "FAIL: $name has not run to its end"
	done
	printf '\n%-12s %7s %10s %7s\n' step seconds 'user + sys' tests
	cat "$logs/table"
	printf '%-12s %7d\n' all "$SECONDS"
	[ -e "$logs/red" ] || return 0
	sort -u "$logs/red" | while read -r log; do
		echo "== ${log##*/}:"
		said "$log" | grep -E '^(panic|fatal error|WARNING|SIG[A-Z]+|signal|ThreadSanitizer): |^ *--- FAIL|^FAIL|^running tests|^\s+Test\S+ \(|\.go:[0-9]+|Error ' |
			grep -v '"caller":' | head -n 60 || true
		grep '^FAIL: ' "$log" || true
	done
	return 1
}
