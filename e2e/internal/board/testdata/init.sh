#!/usr/bin/busybox sh
# shellcheck shell=dash
# The first process of a board. With system=card on the kernel's command line, it starts systemd from the card.
set -eu
[ $$ = 1 ] || exit 1 # it would change any other machine
export PATH=/usr/bin:/opt
/usr/bin/busybox --install -s /usr/bin
mkdir -p /proc /sys /dev /tmp /card /etc
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
hostname board
ip link set lo up
echo '127.0.0.1 localhost board' >/etc/hosts
for module in /modules/*; do
	insmod "$module"
done
until ls /dev/vda /dev/vport*p1 >/dev/null 2>&1; do
	sleep 0.1
done
ln -s /dev/vport*p1 /dev/host
[ "${system:-}" = card ] || exec agent /dev/host

mount -t ext4 -o noatime /dev/vda /card
cp /etc/hosts /card/etc
: >/card/etc/machine-id # without the file, systemd asks the questions of a first boot
exec switch_root /card /lib/systemd/systemd --unit=agent.service
