//go:build linux

package install

// This file has each error and warning of install.sh and the uninstaller, in one of its tables.

const (
	uninstall    = "limpet-uninstall.sh"
	uninstallAll = `for s in /usr/local/bin/limpet*-uninstall.sh; do $s --force --delete-snapshots || exit; done`
	makeInvite   = "/root/here/limpet token generate >/root/token && " +
		"/root/here/limpet witness invite --token-file /root/token --boards 127.0.0.1 >/root/invite"
	restoreHere = installHere + " --restore-from " + backupFolder
	// onDisk installs a member on a disk that /etc/fstab names.
	onDisk = "mkdir -p /disk /srv/ssd && echo /disk /srv/ssd none bind >/etc/fstab && mount /srv/ssd && " +
		installHere + " --data-dir /srv/ssd/limpet"
	awaitAll = "limpet status --wait 3m"
)

var remediesOfOneMachine = map[string][]scriptRemedy{
	"machine": {
		{"this must run as root", "cp -L /root/here/* /tmp", "runuser -u nobody -- sh /tmp/install.sh",
			"su pi -c 'sh /tmp/install.sh --dry-run'"},
		{"sudo has dropped", "", `su pi -c 'LIMPET_MAX_TXN_OPS=200 sudo sh /tmp/install.sh --dry-run'`,
			`su pi -c '«LIMPET_[A-Z_]+»=200 sh /tmp/install.sh --dry-run' | grep 'max-txn-ops: 200'`},
		{"another run of install.sh", "mkdir /run/limpet-install\n" +
			"sleep 600 >/dev/null 2>&1 & echo $! >/run/limpet-install/pid", installHere + " --dry-run",
			`kill $(echo «process \d+» | cut -d ' ' -f 2)` + "\nAGAIN"},
		{"exists and is writable", "touch /run/limpet-install && mount --bind /dev/null /run/limpet-install",
			installHere + " --dry-run", "umount «/run/limpet-install»\nAGAIN"},
		{"the binary cannot be written", "mount -t tmpfs -o size=1m full /usr/local/bin", installHere + " --dry-run",
			"«INSTALL_LIMPET_BIN_DIR»=/opt/bin AGAIN\numount /usr/local/bin"},
		{"Keep these directories on a disk", "mkdir /etc/limpet && mount -t tmpfs -o size=1m none /etc/limpet",
			installHere + " --dry-run", "«INSTALL_LIMPET_FORCE_MEMORY=true» AGAIN\numount /etc/limpet\nAGAIN"},
		{"Free the port", "systemd-run --unit other -p Type=notify /root/here/limpet server --data-dir /root/other",
			installHere, "«INSTALL_LIMPET_SKIP_START.*» AGAIN\nAGAIN --dry-run --gossip-address :3382 " +
				"--listen-client-urls https://127.0.0.1:3379 --listen-peer-urls https://127.0.0.1:3380\n" +
				"systemctl stop other\nAGAIN\n" + uninstallAll},
		{"does not answer in the data directory", installHere + "\nrm /var/lib/limpet/admin.sock", installHere,
			"«INSTALL_LIMPET_FORCE_RESTART=true» AGAIN\nAGAIN | grep 'no change:'\n" + uninstallAll},
		{"another user has the ID", "", installHere + " --user-id 1", "«limpet doctor» | grep service"},
		{"run limpet doctor as root", "systemctl stop limpet && chown root /var/lib/limpet/*.json",
			installHere, "«limpet doctor» | grep chown\n" + uninstallAll},
		{"will start at the next boot", "", "INSTALL_LIMPET_SKIP_START=true " + installHere,
			"«systemctl disable limpet»\n! systemctl is-enabled limpet"},
		{"does not start at boot", `mkdir -p /etc/systemd/system/limpet.service.d` + "\n" +
			`printf '[Service]\nExecStartPre=/bin/false\n' >` + dropIn, installHere,
			"rm " + dropIn + "\nAGAIN\nsystemctl is-enabled limpet"},
	},

	"witness": {
		{"cannot be read. Create it on a member", installHere,
			"INSTALL_LIMPET_NAME=w " + installWitness + " --dry-run", "«limpet witness invite >»/root/invite\nAGAIN"},
		{"is not a valid invite", "echo text >/root/invite", "INSTALL_LIMPET_NAME=w " + installWitness + " --dry-run",
			"«limpet witness invite >»/root/invite\nAGAIN\n" + uninstallAll},
		{"this machine has a member", installHere + " --bootstrap-expect 2", installWitness,
			"«INSTALL_LIMPET_NAME»=other AGAIN --dry-run\n«limpet-uninstall.sh»\nAGAIN"},
		{"a witness does not take", "", installHere + " --max-txn-ops 200 --dry-run",
			"«limpet-witness-uninstall.sh»\nAGAIN"},
		{"limpet can only be a witness", "", "INSTALL_LIMPET_ARCH=mips " + installHere + " --dry-run",
			"AGAIN «--witness» /root/invite"},
		{"takes an invite as", "", installHere + " --invite /root/invite", installHere + " «--witness» /root/invite"},
		{"failed to start: ", "", installHere + " --listen-peer-address :80",
			"«journalctl .*» | grep 'permission denied'"},
	},

	"restore": {
		{"need --restore-from", "/root/here/limpet backup key >/root/key\n" + installHere + " --backup " +
			backupFolder + ` --backup-interval 200ms --backup-public-key "$(grep -o 'age1.*' /root/key)"` + "\n" +
			"limpet put a kept && until limpet backup status | grep 'up to date'; do :; done\n" + uninstallAll,
			installHere + " --recovery-key-file /root/key --dry-run", "AGAIN «--restore-from» " + backupFolder},
		{"a dry run does not check", "", restoreHere + " --dry-run",
			"/root/here/«limpet backup verify» --place " + backupFolder + " --recovery-key-file /root/key"},
		{"needs a file name; pass the key", "", restoreHere + " --recovery-key-file -",
			`«LIMPET_RECOVERY_KEY»="$(grep AGE- /root/key)" ` + restoreHere + "\nlimpet get a | grep kept"},
		{"the restore failed", uninstallAll + "\nmv /root/key /root/away\n" +
			"rm -r $(ls -dt " + backupFolder + "/cluster-* | head -n 1)", // that of the restored cluster
			restoreHere + " --recovery-key-file /root/key", "mv /root/away /root/key\nAGAIN\nlimpet get a | grep kept"},
		{"; see install.sh --help", "", installHere + " --witness", "sh /root/here/«install.sh --help» | grep witness"},
		{"See install.sh --help", "", installHere + " --none", "sh /root/here/«install.sh --help» | grep flags"},
	},

	"uninstall": {
		{"is the last member", installHere, uninstall, "AGAIN «--keep-data»\n" + installHere + "\nAGAIN «--force»"},
		{"is not running, so it cannot leave", installHere + "\nsystemctl stop limpet", uninstall,
			"systemctl start limpet\nAGAIN 2>&1 | grep 'is the last member'"},
		{"cannot be moved to", "cd /var/lib/limpet && install -D /dev/null snapshots/own && mkdir snapshots.kept",
			uninstall + " --force", "AGAIN «--delete-snapshots»\nrm -r /var/lib/limpet"},
		{"its data is still in", installHere + "\nsystemctl stop limpet\n" +
			"systemd-run --unit other -p Type=notify -p User=limpet /usr/local/bin/limpet server --config-file " +
			"/etc/limpet/config.yaml", uninstall + " --force",
			"systemctl stop other\n«/usr.* --force»\ntest ! -e /var/lib/limpet/limpet.json"},
		{"move your files out of", installHere + "\ntouch /var/lib/limpet/own", uninstall + " --force",
			"mv «/var/lib/limpet»/own /root\n" + installHere + "\n" + uninstallAll},
		{"and its disk may not be mounted. Mount it, start", onDisk + "\nsystemctl stop limpet && umount /srv/ssd",
			uninstall, "mount /srv/ssd && systemctl «start limpet»\nAGAIN 2>&1 | grep 'is the last member'\n" +
				"systemctl stop limpet && umount /srv/ssd\nAGAIN «--force»"},
		{"has been in a cluster, but", installHere + "\nsystemctl stop limpet && find /var/lib/limpet -mindepth 1 " +
			"-delete && systemctl start --no-block limpet\nuntil test -e /var/lib/limpet/limpet.json; do :; done",
			uninstall, "AGAIN «--force»"},
	},
}

// remediesOfACluster begins with two members on the other machines. The first one is their witness, and then a member.
var remediesOfACluster = []scriptRemedy{
	{"a member does not answer", "2: " + tokenOption + " " + installHere + " --bootstrap-expect 2\n" +
		"3: " + tokenOption + " " + installHere + " --bootstrap-expect 2\n" +
		"2: " + awaitAll + " && limpet witness invite >/mnt/nas/invite\n" +
		installHere + " --witness /mnt/nas/invite\n3: systemctl stop limpet\n" +
		`until limpet witness status -o json | grep '"connected": *false'; do :; done`, "limpet-witness-uninstall.sh",
		"AGAIN «--force» «--keep-data»\n3: systemctl start --no-block limpet\n" + installHere + "\n2: " + awaitAll},
	{"still shows this witness", "", "limpet-witness-uninstall.sh", `2: «limpet member remove \w+»`},
	{"this run would restart", joinSecond + "\n3: systemctl stop limpet", installHere + " --max-txn-ops 200",
		"«INSTALL_LIMPET_FORCE_RESTART=true» AGAIN\n" + "limpet config get max-txn-ops | grep 200"},
	{"this would stop", "", uninstall + " --keep-data", "AGAIN «--force»\n" + installHere},
	{"cannot leave its cluster now", "2: systemctl stop limpet", uninstall,
		"2: systemctl start --no-block limpet\n3: systemctl start limpet\n" + awaitAll + "\nAGAIN"},
	{"With --keep-data its data stays", joinSecond + "\nsystemctl stop limpet", uninstall,
		"AGAIN «--force»\n2: «limpet member remove» gone"},
	{"was in a cluster, run limpet member remove", joinSecond + "\nsystemctl stop limpet && rm -r /var/lib/limpet/*",
		uninstall, "2: «limpet member remove» gone"},
}

const joinSecond = tokenOption + " " + installHere + ` --name gone --join "$(cat /root/second)"` + "\n" +
	`until test "$(limpet status -o json | grep -cE '"role": *"(voter|leader)"')" = 3; do :; done`

var remediesWithK3s = []scriptRemedy{
	{"--k3s starts the service", "", "INSTALL_LIMPET_SKIP_START=true " + installHere + " --k3s",
		"INSTALL_LIMPET_SKIP_START=true " + installHere + "\n«limpet k3s setup» --yes\n" + uninstallAll},
	{"but k3s was not set up", "rm -rf /etc/rancher && mkdir /etc/rancher && mount -o bind,ro /srv /etc/rancher",
		installHere + " --k3s", "! systemctl is-enabled limpet\numount /etc/rancher\n«sudo limpet k3s setup» --yes\n" +
			"systemctl is-enabled limpet && systemctl is-active limpet"},
	{"First run k3s-uninstall.sh", getK3s + "sh -s - server", uninstall,
		"«k3s-uninstall.sh»\nAGAIN 2>&1 | grep 'is the last member'"},
}

var remediesWithAMirror = []scriptRemedy{
	{"does not know where releases are", "", "sh /root/install.sh",
		`echo '«curl .* sh -»' | sed "s,ADDRESS,$(cat /root/mirror),g" | sh` + "\n" + makeInvite + "\n" + uninstallAll},
	{"as a package: upgrade it", "dpkg --install /root/limpet.deb", installHere,
		`«limpet config set --file \S+» --max-txn-ops 200`},
	{"To run a witness from the package", "", installWitness, "«limpet help witness» | grep invite"},
}

// remediesElsewhere has the names of the tests that follow these remedies.
var remediesElsewhere = map[string]string{
	"this run would cut":                    "TestSkipARelease",
	"a witness on OpenWrt needs --data-dir": "TestWitnessOnOpenWrt",
}

// untestedRemedies has the reasons why no test follows these remedies.
var untestedRemedies = map[string]string{
	"found no systemd, OpenRC or procd":       "it needs another init system",
	"the service needs systemd 237":           "it needs an upgrade of the system",
	"is a checkout, but go is not":            "the machines cannot install Go",
	"use a file system that supports owner":   "the kernel may have no file system without owners",
	"needs the install.sh of its own release": "it needs a later release",
	"has stopped: see its log":                "the witness must end within the last seconds of the script",
}

// correctedValues has the messages whose only remedy is to type a valid value.
var correctedValues = []string{
	"want true or false", "use letters, digits", "may contain only letters", "want an absolute path",
	"want skip or force", "is not a valid version", "want a number", "--witness needs a file name",
	`"invalid settings; the service was not changed"`, "invalid settings; the service was not changed: ",
	`"invalid settings; nothing was changed"`,
}

// withoutRemedy has the messages that only name a fact, or follow one of limpet.
var withoutRemedy = []string{
	"there is no limpet build for", "neither curl nor wget", "cannot be fetched", "names no version",
	"checksum mismatch", "is set, but $BIN does not exist", "needs make", "could not be built", "was not rebuilt",
	"does not run on this machine", "an older version may be unable", "cannot be created", "could not be generated",
	"could not be installed", "systemd cannot enable", "cannot be enabled", "since it is already in use",
	"the new settings are not in effect", `warn "$lost"`, "nothing was restored or changed",

	`fatal "nothing was changed"`, `warn "$1"`, "so it is unknown whether", "the data on that disk stays",
	"does not work without", "was not removed completely", "variables of k3s were not removed",
}
