#!/bin/sh
# Stops all limpets on this machine, and kills those that do not stop. Their data stays,
# and they remain members of their clusters. Written by install.sh.
set -u
# After su, PATH lacks the programs for administrators.
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin

if [ "$(id -u)" -ne 0 ]; then
	exec sudo "$0" "$@"
fi
case "${1:-}" in
'') ;;
*)
	echo "usage: $0" >&2
	exit 2
	;;
esac

if [ -d /run/systemd/system ]; then
	for unit in $(systemctl list-units --plain --no-legend --all 'limpet.service' 'limpet-*.service' | cut -d ' ' -f 1); do
		echo "stopping $unit"
		systemctl stop "$unit"
	done
elif command -v rc-service >/dev/null 2>&1 || [ -x /sbin/procd ]; then
	for script in /etc/init.d/limpet /etc/init.d/limpet-*; do
		if [ -x "$script" ]; then
			echo "stopping ${script##*/}"
			if [ -x /sbin/procd ]; then "$script" stop; else rc-service "${script##*/}" stop; fi
		fi
	done
fi

# Processes without a service manager get SIGTERM first, so that a leader can hand over its leadership.
left() {
	for proc in /proc/[0-9]*; do
		case "$(readlink "$proc/exe" 2>/dev/null)" in
		"{{.Bin}}" | "{{.Bin}} (deleted)") echo "${proc#/proc/}" ;; # the latter after an upgrade
		esac
	done
}
pids=$(left)
if [ -n "$pids" ]; then
	# shellcheck disable=SC2086 # one word each
	kill -TERM $pids 2>/dev/null
	n=0
	while [ -n "$(left)" ] && [ $n -lt 5 ]; do
		sleep 1
		n=$((n + 1))
	done
	pids=$(left)
	if [ -n "$pids" ]; then
		# shellcheck disable=SC2086
		kill -KILL $pids 2>/dev/null
	fi
fi
exit 0
