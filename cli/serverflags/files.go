package serverflags

import (
	"crypto/sha256"
	"fmt"
	"os"

	"limpet/server/settings"
)

// MapFiles returns cfg with the path of each key, certificate and token replaced by the result of change.
func MapFiles(cfg settings.Config, change func(path string) string) settings.Config {
	for _, f := range cfg.Flags() {
		path, isText := f.Value.(*string)
		isFile := f.Is(settings.KeyFile) || f.Name == "token-file"
		if isText && isFile && *path != "" {
			*path = change(*path)
		}
	}
	cfg.Login.Token = mapJWTKeyFiles(cfg.Login.Token, change)
	return cfg
}

// Digests returns a hash for each setting that a member reads only at its start, and that Given does not show: a
// secret, or the content of a file. The keys are names of flags. A member reads TLS files and the files with a bucket's
// keys again by itself, and stores its token in its data directory.
func Digests(cfg settings.Config) map[string]string {
	contents := map[string]string{
		NotifyURLFileFlag: contentOf(cfg.NotifyURLFile),
		"s3-endpoint-ca":  contentOf(cfg.Snapshots.S3.CAFile),
	}
	mapJWTKeyFiles(cfg.Login.Token, func(path string) string {
		contents["auth-token"] += contentOf(path)
		return path
	})
	for _, f := range cfg.Flags() {
		if f.Is(settings.Secret) && !f.Is(settings.Ignored) && f.Name != "token" {
			contents[f.Name] = f.Text()
		}
	}

	digests := map[string]string{}
	for name, content := range contents {
		digests[name] = fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	}
	return digests
}

// contentOf returns the content of a regular file, or "". A pipe can be read only once, and the member needs it.
func contentOf(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	content, _ := os.ReadFile(path) // the member reports a file that it cannot read
	return string(content)
}
