#!/usr/bin/env bash
# The service of a booted machine that runs containerd, and a kubelet without an API server, as for kubeadm's external
# etcd. It runs in namespaces of its own for mounts and control groups. test/e2e/kubernetes/node/doc_test.go says how
# the kubelet is kept from changing the real machine.
set -euo pipefail
# shellcheck disable=SC2034 # for runtime.sh
tools=/opt/node work=/run pods=10.244.0.0/24
PATH=$tools/bin:$PATH
# shellcheck source=test/e2e/kubernetes/node/runtime.sh
. /opt/runtime.sh

mount -t cgroup2 none /sys/fs/cgroup
mkdir -p "/opt/disk/$HOSTNAME" /var/lib/containerd # the machine's root is an overlay, and cannot hold another one
mount --bind "/opt/disk/$HOSTNAME" /var/lib/containerd
touch /dev/kmsg /etc/resolv.conf
hide_kernel
mount --make-rshared /
start_containerd
if [ ! -e /var/lib/has-images ]; then
	image pause:1 '["sh", "-c", "trap exit TERM; sleep 999999 & wait"]' "$tools/bin/busybox" sh sleep
	image etcd:3.7.3-0 '["etcd"]' /opt/etcd
	touch /var/lib/has-images
fi

cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
address: 127.0.0.1
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
staticPodPath: /etc/kubernetes/manifests
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: [none]
protectKernelDefaults: true
makeIPTablesUtilChains: false
failSwapOn: false
oomScoreAdj: 1
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 100Mi}
localStorageCapacityIsolation: false
END
exec kubelet --config /run/kubelet.yaml
