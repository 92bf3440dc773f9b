package fileutil

import (
	"errors"
	"os"
	"slices"
	"testing"
)

func missingWith(t *testing.T, fstab, mounts, dir string) string {
	return MissingMount(rootWith(t, fstab, mounts), dir, InFstab)
}

func rootWith(t *testing.T, fstab, mounts string) string {
	root := t.TempDir()
	err := errors.Join(os.MkdirAll(root+"/proc/self", 0o700), os.Mkdir(root+"/etc", 0o700),
		os.WriteFile(root+"/etc/fstab", []byte(fstab), 0o600),
		os.WriteFile(root+"/proc/self/mountinfo", []byte("1 1 8:1 / /\n"+mounts), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func TestMountSigns(t *testing.T) {
	root := rootWith(t, "/dev/b /srv/listed ext4", "2 1 8:2 / /mnt/mounted\n3 1 8:3 / /srv/listed/inner")
	link := root + "/link"
	err := os.Symlink("/srv/listed/limpet", link)
	for _, dir := range []string{"/mnt/empty", "/mnt/mounted/empty", "/mnt/used/other", "/media/pi", "/srv/empty"} {
		err = errors.Join(err, os.MkdirAll(root+dir, 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	all := []MountSign{InFstab, EmptyInMnt, EmptyParent, NewInMnt, InMnt}
	for _, c := range []struct {
		dir, point string
		signs      []MountSign
	}{
		{"/srv/listed/limpet", "/srv/listed", all},
		{link + "/snapshots", "/srv/listed", all},
		{"/srv/listed/inner/limpet", "", nil},
		{"/mnt/empty/limpet", "/mnt/empty", all[1:]},
		{"/mnt/empty/a/b/", "/mnt/empty", all[1:]},
		{"/media/pi/STICK/limpet", "/media/pi", all[1:]},
		{"/mnt/absent/limpet", "/mnt/absent", []MountSign{NewInMnt, InMnt}},
		{"/mnt/absent", "/mnt/absent", []MountSign{NewInMnt, InMnt}},
		{"/mnt", "", nil},
		{"/mnt/empty", "/mnt/empty", []MountSign{InMnt}},
		{"/mnt/used/limpet", "/mnt/used/limpet", []MountSign{InMnt}},
		{"/mnt/mounted/empty/limpet", "", nil},
		{"/srv/empty/limpet", "/srv/empty", []MountSign{EmptyParent}},
		{"/srv/empty/a/b", "", nil},
	} {
		for _, sign := range all {
			want := ""
			if slices.Contains(c.signs, sign) {
				want = c.point
			}
			if got := MissingMount(root, c.dir, sign); got != want {
				t.Errorf("%s with sign %d: got %q, want %q", c.dir, sign, got, want)
			}
		}
	}
}

func TestMissingMount(t *testing.T) {
	const fstab = "/dev/a / ext4\n#/dev/b /old ext4\n/dev/c /my\\040ssd/ ext4\r\n/dev/d none swap\n"
	for _, c := range []struct{ mounts, dir, want string }{
		{"", "/my ssd/limpet", "/my ssd"},
		{"", "/my ssd2", ""},
		{"", "/old/limpet", ""},
		{`2 1 8:2 / /my\040ssd`, "/my ssd/limpet", ""},
		{`2 1 8:1 /my\040ssd /my\040ssd`, "/my ssd", "/my ssd"}, // the sandbox of systemd
	} {
		if got := missingWith(t, fstab, c.mounts, c.dir); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestMissingMountOnSameDevice(t *testing.T) {
	const subvolume, partition = "2 1 0:30 /root /\n", "2 1 8:2 / /a\n"
	for name, c := range map[string]struct{ fstab, mounts, want string }{
		"subvolumes as on Fedora":    {"/dev/a /a btrfs", subvolume + "3 2 0:30 /a /a", ""},
		"sandbox on a subvolume":     {"/dev/b /a ext4", subvolume + "3 2 0:30 /root/a /a", "/a"},
		"sandbox on a partition":     {"/dev/b /a/b ext4", partition + "3 2 8:2 /b /a/b", "/a/b"},
		"sandbox on the disk":        {"/dev/b /a ext4", partition + "3 2 8:2 / /a", ""},
		"fstab binds it onto itself": {"/a /a none bind,nodev", "2 1 8:1 /a /a", ""},
	} {
		if got := missingWith(t, c.fstab, c.mounts, "/a/b"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func FuzzMissingMount(f *testing.F) {
	f.Add("/dev/c /ssd ext4", "2 1 8:2 / /ssd")
	f.Fuzz(func(t *testing.T, fstab, mounts string) {
		if got := missingWith(t, fstab, mounts, "/ssd"); got != "" && got != "/ssd" {
			t.Errorf("got %q", got)
		}
	})
}

func TestIsOnRootMount(t *testing.T) {
	root := rootWith(t, "", "2 1 8:2 / /srv/ssd")
	for dir, want := range map[string]bool{"/": true, "/srv/ssd2/a": true, "/srv/ssd": false, "/srv/ssd/a/b": false} {
		if got := IsOnRootMount(root, dir); got != want {
			t.Errorf("%s: got %v, want %v", dir, got, want)
		}
	}
}
