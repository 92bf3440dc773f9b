#!/bin/sh
# Checks what git tracks: each Go module with go vet and staticcheck, each shell script with shellcheck,
# the workflows with actionlint, JavaScript with tsc and oxlint, Python with mypy and pyflakes, the Ansible role with
# ansible-lint. All checks run, even if an earlier one fails.
set -eu
cd "$(dirname "$0")/.."
go=${GO:-go}

for tool in shellcheck npm mypy pyflakes3 ansible-lint; do
	if ! command -v "$tool" >/dev/null; then
		echo "$tool is missing: please install the package $tool" >&2
		exit 1
	fi
done
staticcheck=$("$go" tool -modfile=tools/go.mod -n staticcheck) # builds staticcheck and prints its path
vet=$PWD/tools/vet.sh
GO_VET=$("$go" tool -n vet)
export GO_VET
status=0

# test/e2e/harness/programs builds the stand-in for k3s with these flags, so the linters compile nothing again.
standin="-trimpath -tags=standin '-gcflags=all=-N -l -dwarf=false'"
standin="$standin -gcflags=std=-dwarf=false -gcflags=golang.org/x/crypto/...=-dwarf=false"

for file in $(git ls-files '*go.mod'); do
	module=$(dirname "$file")
	[ -n "$(git ls-files "$module/*.go")" ] || continue # a module without Go files only pins versions
	echo "go vet, staticcheck: $module"
	(
		cd "$module"
		[ "$module" != test/e2e/kubernetes/k3sconfig ] || export GOFLAGS="${GOFLAGS:-} $standin"
		"$go" vet -vettool="$vet" ./... && "$staticcheck" ./...
	) || status=1
done

echo 'shellcheck: all scripts'
{
	git ls-files '*.sh'
	git grep -nE '^#!.*(sh|openrc-run)\>' | sed -n 's/:1:#!.*//p'
} | sort -u | xargs shellcheck --exclude=SC2148 || status=1 # a script without a #! line is read as bash

echo 'actionlint: the workflows'
"$go" tool -modfile=tools/scanners/go.mod actionlint || status=1

echo 'tsc, mypy, pyflakes: test/e2e/etcd/conformance'
(cd test/e2e/etcd/conformance/node && sh install.sh && node_modules/.bin/tsc --checkJs) || status=1
(cd test/e2e/etcd/conformance/python && mypy --no-error-summary .) || status=1
pyflakes3 test/e2e/etcd/conformance/python || status=1

echo 'ansible-lint, pyflakes: deploy/ansible'
(cd deploy/ansible && LC_ALL=C.UTF-8 ansible-lint --offline --strict --profile production limpet.yml roles/limpet </dev/null) || status=1
pyflakes3 deploy/ansible || status=1

echo 'tsc, oxlint: the console and its tests'
browser=test/e2e/kubernetes/kube/browser
(cd $browser && sh install.sh && node_modules/.bin/tsc --checkJs) || status=1
$browser/node_modules/.bin/oxlint --deny-warnings -D correctness -D eqeqeq -D no-shadow -D no-var -D prefer-const \
	api/console/static/*.js $browser/*.js || status=1
exit $status
