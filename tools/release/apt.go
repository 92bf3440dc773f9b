package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
)

// The folder with all releases is also an apt repository, with the packages of the releases. A channel is a
// suite of apt:
//
//	deb [signed-by=/etc/apt/keyrings/limpet.asc] https://example.org/limpet stable main
//
// dists/CHANNEL lists the versions that were released to a channel and whose folders still exist.

// keyPassphrase is the environment variable with the passphrase of the key. As an argument it would be
// visible to other users.
const keyPassphrase = "APT_KEY_PASSPHRASE"

var (
	fileNameLine     = regexp.MustCompile(`(?m)^Filename: (.+)$`)
	architectureLine = regexp.MustCompile(`(?m)^Architecture: (.+)$`)
	dateLine         = regexp.MustCompile(`(?m)^Date: (.+)$`)
)

// writeRepository writes the package lists of the channel: the packages of this release, which must be
// published already, and those that the channel had before.
func (r release) writeRepository() error {
	to := filepath.Join(r.out, "dists", r.channel)
	debs, err := listedPackages(r.out, to)
	if err != nil {
		return err
	}
	for _, t := range r.targets {
		debs = append(debs, path.Join(r.version, t.fileName()+".deb"))
	}
	debs = withOneArmhf(debs)
	slices.Sort(debs)
	lists := map[string]*bytes.Buffer{} // by architecture
	for _, deb := range slices.Compact(debs) {
		entry, err := packageEntry(r.out, deb)
		if err != nil {
			return fmt.Errorf("%s: %w", deb, err)
		}
		arch := architectureLine.FindStringSubmatch(entry)
		if arch == nil {
			return fmt.Errorf("%s has no architecture in its control file", deb)
		}
		if lists[arch[1]] == nil {
			lists[arch[1]] = new(bytes.Buffer)
		}
		lists[arch[1]].WriteString(entry + "\n")
	}

	f, err := newStagingFolder(filepath.Join(r.out, "dists", "."+r.channel+".new"))
	if err != nil {
		return err
	}
	defer f.discard()
	date, err := r.repositoryDate(to)
	if err != nil {
		return err
	}
	index, err := writeLists(f, lists)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Origin: limpet\nLabel: limpet\nSuite: %s\nCodename: %[1]s\nDate: %s\nArchitectures: %s\nComponents: main\nDescription: releases of limpet\nSHA256:\n%s",
		r.channel, date.Format(time.RFC1123), strings.Join(slices.Sorted(maps.Keys(lists)), " "), index)
	if err := f.write("Release", []byte(text)); err != nil {
		return err
	}
	if r.aptKeyFile == "" {
		fmt.Printf("%s is not signed, so apt accepts it only with [trusted=yes] in its source. To sign it, use make release APT_KEY=FILE\n", to)
	} else if err := r.sign(f, text); err != nil {
		return fmt.Errorf("sign the apt repository: %w", err)
	}
	return f.publish(to)
}

// withOneArmhf leaves out the package for ARMv7 of each version that has one for ARMv6. apt calls both armhf, and
// only that for ARMv6 also runs on a Raspberry Pi Zero or 1.
func withOneArmhf(debs []string) []string {
	return slices.DeleteFunc(slices.Clone(debs), func(deb string) bool {
		name, isV7 := strings.CutSuffix(deb, "-armv7.deb")
		return isV7 && slices.Contains(debs, name+"-armv6.deb")
	})
}

// write writes a file into the folder and syncs it to the disk.
func (f stagingFolder) write(name string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(f.path(name)), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(f.path(name), text, 0o644); err != nil {
		return err
	}
	return syncFile(f.path(name))
}

// listedPackages returns the packages in the lists of a channel whose files still exist.
func listedPackages(out, channel string) ([]string, error) {
	lists, err := filepath.Glob(filepath.Join(channel, "main", "*", "Packages"))
	if err != nil {
		return nil, err
	}
	var debs []string
	for _, list := range lists {
		text, err := os.ReadFile(list)
		if err != nil {
			return nil, err
		}
		for _, line := range fileNameLine.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(out, line[1])); err == nil {
				debs = append(debs, line[1])
			}
		}
	}
	return debs, nil
}

// packageEntry returns the entry of a package in the list: its control file, and the path, size and hash of
// the package.
func packageEntry(out, deb string) (string, error) {
	data, err := os.ReadFile(filepath.Join(out, deb))
	if err != nil {
		return "", err
	}
	control, err := controlFile(data)
	return fmt.Sprintf("%s\nFilename: %s\nSize: %d\nSHA256: %x\n", strings.TrimSpace(control), deb, len(data), sha256.Sum256(data)), err
}

// controlFile returns the control file of a Debian package. The package is an ar archive with the member
// control.tar.gz. Each member has a header of 60 bytes, with the name in the first 16 and the size at byte
// 48. Members are padded to an even size.
func controlFile(deb []byte) (string, error) {
	const magic, headerSize = "!<arch>\n", 60
	rest, ok := bytes.CutPrefix(deb, []byte(magic))
	for ok && len(rest) >= headerSize {
		name := strings.TrimRight(string(rest[:16]), " /")
		size, err := strconv.Atoi(strings.TrimSpace(string(rest[48:58])))
		if err != nil || size < 0 || size > len(rest)-headerSize {
			break
		}
		body := rest[headerSize : headerSize+size]
		if name == "control.tar.gz" {
			return readControlArchive(body)
		}
		rest = rest[min(len(rest), headerSize+size+size%2):]
	}
	return "", errors.New("not a Debian package")
}

func readControlArchive(tarball []byte) (string, error) {
	unzipped, err := gzip.NewReader(bytes.NewReader(tarball))
	if err != nil {
		return "", err
	}
	for t := tar.NewReader(unzipped); ; {
		h, err := t.Next()
		if err != nil {
			return "", err
		}
		if path.Clean(h.Name) == "control" {
			text, err := io.ReadAll(t)
			return string(text), err
		}
	}
}

// repositoryDate returns the date of the repository: the time of the commit, or 1 s after the last date if
// that is later. apt ignores lists that are older than those it has.
func (r release) repositoryDate(channel string) (time.Time, error) {
	text, err := os.ReadFile(filepath.Join(channel, "Release"))
	if errors.Is(err, fs.ErrNotExist) {
		return r.time, nil
	} else if err != nil {
		return r.time, err
	}
	line := dateLine.FindSubmatch(text)
	if line == nil {
		return r.time, nil
	}
	lastDate, err := time.Parse(time.RFC1123, string(line[1]))
	if err == nil && !r.time.After(lastDate) {
		return lastDate.Add(time.Second), nil
	}
	return r.time, err
}

// writeLists writes the package list of each architecture, and returns their hashes in the format of the file
// Release.
func writeLists(f stagingFolder, lists map[string]*bytes.Buffer) (string, error) {
	var index strings.Builder
	for _, arch := range slices.Sorted(maps.Keys(lists)) {
		name := "main/binary-" + arch + "/Packages"
		zipped, err := gzipData(lists[arch].Bytes())
		if err != nil {
			return "", err
		}
		for name, text := range map[string][]byte{name: lists[arch].Bytes(), name + ".gz": zipped} {
			if err := f.write(name, text); err != nil {
				return "", err
			}
		}
		fmt.Fprintf(&index, " %x %d %s\n", sha256.Sum256(lists[arch].Bytes()), lists[arch].Len(), name)
		fmt.Fprintf(&index, " %x %d %s.gz\n", sha256.Sum256(zipped), len(zipped), name)
	}
	return index.String(), nil
}

// sign writes InRelease, which is the file Release with a signature, and the public key.
func (r release) sign(f stagingFolder, text string) error {
	key, err := readKey(r.aptKeyFile)
	if err != nil {
		return err
	}
	signer, ok := key.SigningKey(time.Now())
	if !ok || signer.PrivateKey == nil {
		return fmt.Errorf("%s has no secret key for signing", r.aptKeyFile)
	}
	if signer.PrivateKey.Encrypted {
		if err := signer.PrivateKey.Decrypt([]byte(os.Getenv(keyPassphrase))); err != nil {
			return fmt.Errorf("%s cannot be decrypted with the passphrase in %s: %w", r.aptKeyFile, keyPassphrase, err)
		}
	}
	var signed, public bytes.Buffer
	w, err := clearsign.Encode(&signed, signer.PrivateKey, nil)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(w, text); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	a, err := armor.Encode(&public, openpgp.PublicKeyType, nil)
	if err != nil {
		return err
	}
	if err := errors.Join(key.Serialize(a), a.Close()); err != nil {
		return err
	}
	return errors.Join(f.write("InRelease", signed.Bytes()), f.write("limpet.asc", append(public.Bytes(), '\n')))
}

// readKey reads a key that was exported with gpg --export-secret-keys, with or without --armor.
func readKey(file string) (*openpgp.Entity, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	keys, err := openpgp.ReadArmoredKeyRing(bytes.NewReader(data))
	if err != nil {
		keys, err = openpgp.ReadKeyRing(bytes.NewReader(data))
	}
	if err != nil || len(keys) == 0 {
		return nil, fmt.Errorf("%s is not a key exported with gpg --armor --export-secret-keys: %w", file, err)
	}
	return keys[0], nil
}
