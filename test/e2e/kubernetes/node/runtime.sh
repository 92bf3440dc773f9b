# shellcheck shell=bash disable=SC2154 # the caller sets the variables
# Functions that prepare a machine for a kubelet, for board.sh and for the tests of package install. They use these
# variables: tools is the folder of fetch.sh, work a folder for temporary files, and pods the subnet of the pods.

# hide_kernel puts files in the place of the sysctls that the kubelet would set for the whole machine, and of the
# machine's kernel log.
hide_kernel() {
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=$(mktemp -p /run)
		echo "${setting#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${setting%=*}"
	done
	mount --bind /dev/null /dev/kmsg
}

start_containerd() {
	mkdir -p /etc/cni/net.d
	cat >/etc/cni/net.d/10-pods.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true,
		  "ipam": {"type": "host-local", "subnet": "$pods"}}]}
	END
	cat >/run/containerd.toml <<-END
		version = 2
		disabled_plugins = [
		  "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.zfs"]
		[plugins."io.containerd.grpc.v1.cri"]
		  sandbox_image = "localhost/pause:1"
		  disable_cgroup = true
		  disable_apparmor = true
		  restrict_oom_score_adj = true
		  cni.bin_dir = "$tools/cni"
		[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
		  runtime_type = "io.containerd.runc.v2"
		  options.NoNewKeyring = true # a booted machine has no access to the kernel's keys
	END
	containerd --config /run/containerd.toml >/var/log/containerd.log 2>&1 &
	until [ -S /run/containerd/containerd.sock ]; do
		kill -0 $! || { cat /var/log/containerd.log; exit 1; }
		sleep 0.2
	done
}

# image NAME:TAG COMMAND_AS_JSON PROGRAM [LINK...] builds an image of a program and its libraries, and imports it.
image() {
	local name=$1 command=$2 program=$3 dir=$work/image
	shift 3
	mkdir -p "$dir"/root/{bin,tmp}
	cp -L "$program" "$dir/root/bin/$(basename "$program")"
	for link in "$@"; do
		ln -s "$(basename "$program")" "$dir/root/bin/$link"
	done
	# Some programs need only the loader, and ldd then names it for /bin/sh alone.
	for library in $(ldd "$program" /bin/sh 2>/dev/null | grep -oP '\s\K/\S+'); do
		cp -L --parents "$library" "$dir/root"
	done
	tar -C "$dir/root" -cf "$dir/layer.tar" .
	cat >"$dir/config.json" <<-END
		{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Env": ["PATH=/bin"], "Cmd": $command},
		  "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <"$dir/layer.tar" | cut -c1-64)"]}}
	END
	cat >"$dir/manifest.json" <<-END
		[{"Config": "config.json", "RepoTags": ["localhost/$name"], "Layers": ["layer.tar"]}]
	END
	tar -C "$dir" -c manifest.json config.json layer.tar | ctr --namespace k8s.io images import - >/dev/null
	rm -r "$dir"
}
