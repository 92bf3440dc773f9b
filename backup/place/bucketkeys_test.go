package place

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// cleanKeys removes the variables and files with keys until the test ends, and returns the new home folder.
func cleanKeys(t *testing.T) (home string) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "MINIO_") {
			t.Setenv(name, "")
		}
	}
	home = t.TempDir()
	t.Setenv("HOME", home)
	return home
}

func writeText(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func profile(name, key string) string {
	return fmt.Sprintf("[%s]\r\naws_access_key_id = %s\r\naws_secret_access_key = hush\r\n", name, key)
}

// openMock returns the objects of a bucket whose requests go to answer.
func openMock(t *testing.T, o S3, answer http.HandlerFunc) *Bucket {
	t.Helper()
	server := httptest.NewServer(answer)
	t.Cleanup(server.Close)
	o.Endpoint, o.Region, o.Timeout = server.URL, "home", time.Minute
	objects, err := OpenObjects("s3://boards/kitchen", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(objects.Close)
	return objects.(*Bucket)
}

func answerError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
}

// echoKey answers with the ID of the key that has signed the request.
func echoKey(w http.ResponseWriter, r *http.Request) {
	_, credential, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	key, _, _ := strings.Cut(credential, "/")
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	_, _ = io.WriteString(w, "key "+key)
}

func wantKey(t *testing.T, b *Bucket, want string) {
	t.Helper()
	if got, err := b.Read(t.Context(), "x", 100); err != nil || string(got) != "key "+want {
		t.Errorf("got %q, %v; want the key %q", got, err, want)
	}
}

// TestOrderOfKeys adds one source after the other, each of which wins over the earlier ones.
func TestOrderOfKeys(t *testing.T) {
	home := cleanKeys(t)
	if roleKeys() != nil {
		t.Fatal("a cloud's metadata service would be asked, although no variable names one")
	}
	mc := `{"version": "10", "aliases": {"s3": {"accessKey": "%s", "secretKey": "hush", "api": "S3v4"}}}`
	writeText(t, home+"/.mc/config.json", fmt.Sprintf(mc, "YOUR-ACCESS-KEY-HERE"))
	b := openMock(t, S3{}, echoKey)
	wantKey(t, b, "")
	writeText(t, home+"/.mc/config.json", fmt.Sprintf(mc, "mc"))
	wantKey(t, b, "mc")
	writeText(t, home+"/.aws/credentials", profile("default", "file")+profile("backup", "profile"))
	wantKey(t, b, "file")
	t.Setenv("AWS_PROFILE", "backup")
	wantKey(t, b, "profile")
	t.Setenv("MINIO_ACCESS_KEY", "minio")
	t.Setenv("MINIO_SECRET_KEY", "hush")
	wantKey(t, b, "minio")
	t.Setenv("AWS_ACCESS_KEY_ID", "aws")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hush")
	wantKey(t, b, "aws")
	wantKey(t, openMock(t, S3{AccessKey: "flag", SecretKey: "hush"}, echoKey), "flag")
}

func TestCredentialsFile(t *testing.T) {
	file := writeText(t, cleanKeys(t)+"/keys", "\ufeff"+profile("default", "first"))
	b := openMock(t, S3{CredentialsFile: file}, echoKey)
	wantKey(t, b, "first")
	writeText(t, file, profile("default", "renewed"))
	wantKey(t, b, "renewed")
	for _, text := range []string{"", "hush", "[default]\n", profile("other", "x"), "[default]\naws_access_key_id=x"} {
		o := DefaultS3()
		o.Endpoint, o.Bucket, o.CredentialsFile = "127.0.0.1:1", "b", writeText(t, file, text)
		_, err := OpenBucket(o)
		if err == nil || !strings.Contains(err.Error(), "below [default]") || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want a refusal without the secret", text, err)
		}
	}
}

func TestKeysOfARole(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const keys = `{"Code": "Success", "AccessKeyId": "%s", "SecretAccessKey": "s", "Expiration": "2999-01-01T00:00:00Z"}`
		switch r.URL.Path {
		case "/container":
			_, _ = fmt.Fprintf(w, keys, "container")
		case "/latest/meta-data/iam/security-credentials/role":
			_, _ = fmt.Fprintf(w, keys, "instance")
		case "/":
			_, _ = io.WriteString(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
				<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>pod</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
				</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
		default:
			_, _ = io.WriteString(w, "role")
		}
	}))
	defer service.Close()
	home := cleanKeys(t)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.URL)
	wantKey(t, openMock(t, S3{}, echoKey), "instance")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", service.URL+"/container")
	wantKey(t, openMock(t, S3{}, echoKey), "container")
	t.Setenv("AWS_ENDPOINT_URL_STS", service.URL)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", writeText(t, home+"/token", "token"))
	wantKey(t, openMock(t, S3{}, echoKey), "pod")
}

func TestLookupType(t *testing.T) {
	for lookup, want := range map[string]string{"": "nas.invalid/boards/x", "path": "nas.invalid/boards/x", "dns": "boards.nas.invalid/x"} {
		keys := storeWithKeys("nas.invalid", "boards")
		keys.Region, keys.Lookup = "home", lookup
		b, err := OpenBucket(keys)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		ctx, cancel := context.WithCancel(t.Context())
		b.http.Proxy = func(r *http.Request) (*url.URL, error) { // is called before anything is sent
			got = r.URL.Host + r.URL.Path
			cancel()
			return nil, ctx.Err()
		}
		_, err = b.stat(ctx, "x")
		if got != want {
			t.Errorf("%q: got %v, %v; want %s", lookup, got, err, want)
		}
	}
}

func TestRefusalsAreNamed(t *testing.T) {
	cleanKeys(t)
	for code, want := range map[string]string{
		"InvalidObjectState": "cold storage", "ExpiredToken": "have expired", "AccessDenied": "a request without keys",
	} {
		b := openMock(t, S3{}, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead {
				echoKey(w, r)
				return
			}
			answerError(w, http.StatusForbidden, code)
		})
		_, readErr := b.Read(t.Context(), "x", 100)
		fetchErr := b.DownloadFile(t.Context(), "a-1", func(int64) error { return nil }, io.Discard)
		for _, err := range []error{readErr, fetchErr} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", code, err, want)
			}
		}
	}
}

func TestAdviceOnVersions(t *testing.T) {
	const (
		enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
		expires = "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
	)
	rule := func(status, prefix, action string) string {
		return fmt.Sprintf("<LifecycleConfiguration><Rule><Status>%s</Status><Filter><Prefix>%s</Prefix></Filter>%s</Rule>"+
			"</LifecycleConfiguration>", status, prefix, action)
	}
	entry := func(kind, key string, ago time.Duration) string {
		return fmt.Sprintf("<%s><Key>kitchen/%s</Key><LastModified>%s</LastModified></%[1]s>",
			kind, key, time.Now().Add(-ago).UTC().Format(time.RFC3339))
	}
	// removed lists a delete marker of x, and then a version of key.
	removed := func(ago time.Duration, key string) string {
		entries := entry("DeleteMarker", "x", ago) + entry("Version", key, 3*oldVersionAge)
		return "<ListVersionsResult>" + entries + "</ListVersionsResult>"
	}
	for what, c := range map[string]struct {
		versioning, lifecycle, versions string // XML, or the code of an error
		warns                           bool
	}{
		"no versioning":    {"<VersioningConfiguration/>", "", "", false},
		"may not ask":      {"AccessDenied", "", "", false},
		"no rules":         {enabled, "NoSuchLifecycleConfiguration", "", true},
		"no such feature":  {enabled, "NotImplemented", "", true},
		"a rule":           {enabled, rule("Enabled", "kit", expires), "", false},
		"disabled":         {enabled, rule("Disabled", "", expires), "", true},
		"another folder":   {enabled, rule("Enabled", "garage/", expires), "", true},
		"current versions": {enabled, rule("Enabled", "", "<Expiration><Days>90</Days></Expiration>"), "", true},
		"nothing allowed":  {enabled, "AccessDenied", "AccessDenied", false},
		"removed lately":   {enabled, "AccessDenied", removed(time.Hour, "x"), false},
		"removed long ago": {enabled, "AccessDenied", removed(2*oldVersionAge, "x"), true},
		"only a marker":    {enabled, "AccessDenied", removed(2*oldVersionAge, "y"), false},
	} {
		b := openMock(t, S3{AccessKey: "a", SecretKey: "s"}, func(w http.ResponseWriter, r *http.Request) {
			for request, answer := range map[string]string{"versioning": c.versioning, "lifecycle": c.lifecycle, "versions": c.versions} {
				if !r.URL.Query().Has(request) {
					continue
				}
				if strings.HasPrefix(answer, "<") {
					_, _ = io.WriteString(w, answer)
				} else {
					answerError(w, http.StatusForbidden, answer)
				}
			}
		})
		if got := b.Advice(t.Context()); strings.Contains(got, "ExpiredObjectDeleteMarker") != c.warns {
			t.Errorf("%s: got %q, want a warning: %v", what, got, c.warns)
		}
	}
}

func TestAdviceOutlastsAFailedRequest(t *testing.T) {
	const enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
	for _, request := range []string{"versioning", "lifecycle"} {
		var fails atomic.Bool
		b := openMock(t, S3{AccessKey: "a", SecretKey: "s"}, func(w http.ResponseWriter, r *http.Request) {
			switch query := r.URL.Query(); {
			case fails.Load() && query.Has(request):
				answerError(w, http.StatusInternalServerError, "InternalError")
			case query.Has("versioning"):
				_, _ = io.WriteString(w, enabled)
			default:
				answerError(w, http.StatusNotFound, "NoSuchLifecycleConfiguration")
			}
		})

		before := b.Advice(t.Context())
		fails.Store(true)
		if got := b.Advice(t.Context()); got == "" || got != before {
			t.Errorf("the request for %s fails: got %q, and before that %q", request, got, before)
		}
	}
}
