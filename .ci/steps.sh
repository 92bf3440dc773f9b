# shellcheck shell=bash
# How .ci/run runs steps, judges them, and ends. tools/cisteps tests this file.
# The current folder must be the top of the repository.

logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
touch "$logs/table"

# step NAME COMMAND... runs a command, prints what it says when it has ended, and adds a row to the table.
# The row also has the seconds for which the command has used the processors.
# If the variable judge is set, that function must also accept the log.
step() {
	local name=$1 began=$SECONDS result=passed TIMEFORMAT='%0U + %0S'
	shift
	echo "== $name begins: $*"
	{ time "$@" >"$logs/$name" 2>&1; } 2>"$logs/$name.cpu" || result=FAILED
	"${judge:-true}" "$logs/$name" "$@" || result=FAILED
	(
		flock 9 # steps run side by side
		echo "== $name $result: $*"
		if [ "$result" = passed ]; then grep '^ok ' "$logs/$name"; else said "$logs/$name"; fi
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

# tests is a step that runs go test once, without cached results. make check vets the tests.
tests() {
	local -x GOFLAGS="${GOFLAGS:-} -v -vet=off -count=1"
	local judge=check_tests
	must "$@"
}

# check_tests LOG WORD... fails if no test has passed, if a test was skipped for a reason that is not in skips.txt, or
# if one of the words names a test that has not passed. It adds the reasons to the log.
check_tests() {
	local log=$1 word problems
	shift
	problems=$(
		grep -q '^--- PASS' "$log" || echo 'FAIL: no test has passed'
		for word; do
			[[ $word != Test* ]] || grep -qF -e "--- PASS: $word (" "$log" || echo "FAIL: $word has not passed"
		done
		forbidden_skips "$log" || echo 'FAIL: cannot check the skipped tests'
	)
	echo "$problems" >>"$log"
	[ -z "$problems" ]
}

# forbidden_skips LOG prints each skipped test that skips.txt does not allow, with its last message.
# It ignores the results of child processes that a test has only quoted.
forbidden_skips() {
	awk 'NR == FNR { if (/^[^#]/) patterns[$0]; next }
		/^=== RUN/ { allowed[$3] = 0; last[$3] = "" }
		/^=== / { test = $3; next }
		/^ *--- SKIP/ && ($3 in allowed) && !allowed[$3] { print "FAIL: " $3 " was skipped: " last[$3] }
		/^ *--- / { next }
		sub(/^ +/, "") {
			last[test] = $0
			for (pattern in patterns) if ((test ": " $0) ~ pattern) allowed[test] = 1
		}' .ci/skips.txt "$1"
}

# only DIRECTORY [-FLAG=VALUE]... TEST... runs the tests and subtests of one package that have exactly these names.
only() {
	local directory=$1 word pattern='' flags=()
	shift
	for word; do
		case $word in
		-*) flags+=("$word") ;;
		*) pattern+="|^${word//\//\$/^}\$" ;;
		esac
	done
	go test -C "$directory" -timeout 30m -run "${pattern#|}" . "${flags[@]}"
}

# unset_selections removes the variables that would change which tests run, or on what. That includes each variable
# of the Makefile. The two exceptions only name folders.
unset_selections() {
	local variable
	for variable in "${!E2E_@}" "${!LIMPET_@}" $(grep -oP '[$][(]\K[A-Z0-9_]+(?=[)])' Makefile) \
		GOARCH GOOS GORACE MAKEFLAGS STORE TMPDIR; do
		case $variable in
		E2E_KEEP | LIMPET_E2E_BIN) ;;
		*) unset "$variable" ;;
		esac
	done
}

# releases prints the commit of each release, the oldest first.
releases() { awk '/^\| v[0-9]+\.[0-9]+\.[0-9]+ \|/ { print $4 }' docs/schema.md | uniq; }

# build_programs [NAME|COMMIT]... builds limpet, and the named programs of test/e2e/harness/programs. Tests build a missing program
# themselves, but the compiler then takes the processors from other tests.
build_programs() {
	export LIMPET_BIN=$PWD/.cache/bin/limpet
	must build make build BINARY="$LIMPET_BIN"
	[ $# = 0 ] || must programs go run -C test/e2e/harness/programs ./build "$@"
	stop_if_red
}

# stop_if_red ends the run if a step has failed.
stop_if_red() { [ ! -e "$logs/red" ] || finish || exit; }

# at_finish is a command to which finish adds the word passed or FAILED. A run that is interrupted does not get there.
at_finish=(true)

# finish prints the table, and fails if a step has failed.
finish() {
	local log
	printf '\n%-12s %7s %10s %7s\n' step seconds 'user + sys' tests
	cat "$logs/table"
	printf '%-12s %7d\n' all "$SECONDS"
	if [ ! -e "$logs/red" ]; then
		"${at_finish[@]}" passed
		return
	fi

	sort -u "$logs/red" | while read -r log; do
		echo "== ${log##*/}:"
		said "$log" | grep -E '^(panic|fatal error|WARNING|SIG[A-Z]+|signal|ThreadSanitizer): |^ *--- FAIL|^FAIL|^running tests|^\s+Test\S+ \(|\.go:[0-9]+|Error ' |
			grep -vE '"caller":|^FAIL: ' | head -n 60 || true
		grep '^FAIL: ' "$log" || true
	done
	"${at_finish[@]}" FAILED
	return 1
}
