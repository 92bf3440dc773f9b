#!/usr/bin/env bash
# board.sh TOOLS WORK LIMPET ADDRESS NAME PODS [RELEASED]: the first process of a board, which board_test.go starts in
# new namespaces. PODS is the subnet of its pods, and RELEASED an earlier limpet.
# It hides the machine, starts containerd, builds all images, and then keeps a kubelet running, as systemd would.
# TOOLS is the folder of fetch.sh. All that the board writes is in WORK, or in memory.
set -euo pipefail
tools=$1 work=$2 limpet=$3 address=$4 node=$5 pods=$6 released=${7:-}
if [ $$ != 1 ]; then
	echo 'This script would change the machine. Run make e2e-node.' >&2
	exit 1
fi

# shellcheck source=test/e2e/kubernetes/node/runtime.sh
. ./runtime.sh

hide_machine() {
	hostname "$node"
	mount -t sysfs none /sys
	mount -t cgroup2 none /sys/fs/cgroup
	mount -t tmpfs none /run
	for dir in /etc /usr/libexec; do
		mkdir -p "$work/overlay$dir"/{upper,work}
		mount -t overlay -o "lowerdir=$dir,upperdir=$work/overlay$dir/upper,workdir=$work/overlay$dir/work" none $dir
	done
	for dir in /var/lib /var/log; do
		mkdir -p "$work$dir"
		mount --bind "$work$dir" $dir
	done
	rm -rf /etc/{resolv.conf,hosts,machine-id,kubernetes,cni}
	touch /etc/resolv.conf
	printf '127.0.0.1 localhost\n%s %s\n' "$address" "$node" >/etc/hosts
	printf '%032d\n' "${address##*.}" >/etc/machine-id
	hide_kernel
	mount --make-rshared /                # only within this namespace, whose mounts unshare has made private
	echo 1 >/proc/sys/net/ipv4/ip_forward # a setting of the network namespace
}

# keep_pod_logs links the logs into a second folder, because the kubelet deletes them with their pods.
keep_pod_logs() {
	while sleep 1; do
		cp --archive --link /var/log/pods/. /var/log/all-pods 2>/dev/null || true
	done
}

hide_machine
start_containerd
keep_pod_logs &
version=$(kubeadm version -o short | grep -o '^v[0-9.]*')
image pause:1 '["sh", "-c", "trap exit TERM; sleep 999999 & wait"]' "$tools/bin/busybox" sh sleep
image busybox:1 '["sh"]' "$tools/bin/busybox" sh httpd wget
image etcd:3.6.5-0 '["etcd"]' "$limpet" etcd etcdctl # kubeadm chooses etcd's flags by the tag
ctr --namespace k8s.io images tag localhost/etcd:3.6.5-0 localhost/limpet:new >/dev/null
[ -z "$released" ] || image limpet:released '[]' "$released" etcdctl
for part in kube-apiserver kube-controller-manager kube-scheduler; do
	image "$part:$version" '[]' "$tools/bin/$part"
done
echo "the board is ready for Kubernetes $version"

while sleep 1; do
	[ -e /var/lib/kubelet/config.yaml ] || continue # kubeadm writes it
	kubelet --config /var/lib/kubelet/config.yaml --kubeconfig /etc/kubernetes/kubelet.conf --node-ip "$address" \
		--bootstrap-kubeconfig /etc/kubernetes/bootstrap-kubelet.conf >>/var/log/kubelet.log 2>&1 || true
done
