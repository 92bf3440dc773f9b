#!/usr/bin/env bash
# packages.sh [base|machines|board] installs the Debian packages that the tests need and this machine lacks.
# Without root, it names the missing ones and fails. base leaves out those that only the end-to-end tests need.
# machines is base and those that boot a Debian. board is only those of make e2e-board; no other choice has its emulator.
set -euo pipefail
case ${1:-} in
'' | base | machines | board) ;;
*) echo "usage: $0 [base|machines|board]" >&2; exit 2 ;;
esac

missing=()
need() { # command-or-folder package...
	command -v "$1" >/dev/null && return
	[[ $1 = /* && -d $1 ]] && return
	shift
	missing+=("$@")
}

install_and_exit() {
	[ ${#missing[@]} != 0 ] || exit 0
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		echo "please install: ${missing[*]}" >&2
		exit 1
	fi

	apt-get update -qq
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
	exit 0
}

if [ "${1:-}" = board ]; then
	need qemu-system-arm qemu-system-arm
	need mkfs.ext4 e2fsprogs
	need mkfs.f2fs f2fs-tools
	need modprobe kmod
	need cpio cpio
	need xz xz-utils
	need fdtput device-tree-compiler
	need ip iproute2
	need nft nftables
	install_and_exit
fi

need make make
need gcc gcc libc6-dev # the race detector is built with it
need git git
need shellcheck shellcheck
need openssl openssl
need sqlite3 sqlite3
need unshare util-linux
# several hosts on one machine: test/e2e/faults/hosts, test/e2e/faults/chaos
need ip iproute2
need nft nftables
need mkfs.ext4 e2fsprogs
# packages of other distributions: tools/release, test/e2e/shipping/release
need rpm rpm
# completion and manual pages: cli
need fish fish
need zsh zsh
need man man-db
# clients in other languages, and their checks: test/e2e/etcd/conformance
need node nodejs
need npm npm
need /usr/lib/python3/dist-packages/grpc python3-grpcio
need /usr/lib/python3/dist-packages/google/protobuf python3-protobuf
need /usr/lib/python3/dist-packages/etcd3 python3-etcd3
need /usr/bin/mypy mypy
need pyflakes3 pyflakes3
# the role in deploy/ansible
need ansible-lint ansible-lint
[ "${1:-}" != base ] || install_and_exit

# machines with a service manager of their own: test/e2e/shipping/install
need debootstrap debootstrap debian-archive-keyring
need systemd-nspawn systemd-container
need busybox busybox
[ "${1:-}" != machines ] || install_and_exit
# a kernel with FAT and NFS: test/e2e/copies/mounts
need linux.uml user-mode-linux
need modprobe kmod
need exportfs nfs-kernel-server
need mkfs.vfat dosfstools
# images from a Dockerfile, without Docker: test/e2e/shipping/release, test/e2e/shipping/install
need buildah buildah
# proxies before a member: test/e2e/faults/hosts/proxies
need caddy caddy
need haproxy haproxy
# a VPN between sites: test/e2e/faults/network
need wireguard-go wireguard-go
need wg wireguard-tools
# kine on PostgreSQL, only in the long tests: test/e2e/copies/move
[ -z "${E2E_LONG:-}" ] || need /usr/lib/postgresql postgresql
# the recordings of stored data: test/e2e/shipping/released
need zstd zstd
# the guides: test/e2e/commands/guide
need curl curl
# other processors: test/e2e/shipping/release
need qemu-mips qemu-user
# the console: test/e2e/kubernetes/kube/browser
need chromium-headless-shell chromium-headless-shell
need /usr/share/fonts/truetype/dejavu fonts-dejavu-core
install_and_exit
