package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"embed"
	"fmt"
	"hash/crc32"
	"html/template"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"limpet/internal/shell"
)

//go:embed templates static
var files embed.FS

// staticTypes are not taken from the system, which may have no list of types.
var staticTypes = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// templates are parsed at the first request, so that they cost no memory on a board that nobody looks at.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"link": link, "static": staticURL, "key": keyText, "size": sizeText, "count": countText, "moment": time.UnixMilli, "split": strings.Split,
		"plural": pluralText, "unbroken": unbroken, "sudo": shell.WithSudo,
		"nextSecond": func(ms int64) int64 { return (ms + 999) / 1000 * 1000 },
	}).ParseFS(files, "templates/*.html"))
})

// page is the answer to a request: a template with its data, a redirection, or a file.
type page struct {
	template string
	status   int // 0: OK
	location string
	download []byte
	fileName string // of download; it needs no escapes

	Title   string
	Section string // the item of the navigation that it belongs to
	Live    bool   // it keeps itself up to date
	Data    any

	// send sets these.
	Member, User, Token, URL   string
	MayLogOut, ReadOnly, Stale bool
}

func (q *request) send(p *page) {
	switch {
	case p.location != "":
		http.Redirect(q.out, q.http, p.location, http.StatusSeeOther)
		return
	case p.download != nil:
		q.out.Header().Set("Content-Disposition", `attachment; filename="`+p.fileName+`"`)
		write(q.out, q.http, http.StatusOK, "application/octet-stream", p.download)
		return
	}
	p.Member, p.URL, p.Stale = q.cfg.Name(), q.ownURL(), q.stale
	if q.rules != nil {
		p.User, p.Token, p.MayLogOut, p.ReadOnly = q.caller.User, q.token(), q.session != "", !q.mayChange()
	}
	var html bytes.Buffer
	if err := templates().ExecuteTemplate(&html, p.template+".html", p); err != nil {
		q.cfg.Logger.Error("a console page could not be rendered", "page", p.template, "error", err)
		http.Error(q.out, "limpet: this page could not be rendered; the member's log says why",
			http.StatusInternalServerError)
		return
	}
	write(q.out, q.http, cmp.Or(p.status, http.StatusOK), "text/html; charset=utf-8", html.Bytes())
}

// compressors each need most of a megabyte.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// write ignores errors: a buffer has none, and those of w mean that the browser has gone.
func write(w http.ResponseWriter, r *http.Request, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		var small bytes.Buffer
		z := compressors.Get().(*gzip.Writer)
		z.Reset(&small)
		_, _ = z.Write(body)
		_ = z.Close()
		compressors.Put(z)
		w.Header().Set("Content-Encoding", "gzip")
		body = small.Bytes()
	}
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(transferTimeout))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// staticURL returns a URL that changes with the file's content, so that browsers may keep the file.
func staticURL(name string) (string, error) {
	content, err := files.ReadFile("static/" + name)
	return link("static/"+name, "v", crc32.ChecksumIEEE(content)), err
}

// serveStatic returns false if there is no such file.
func serveStatic(w http.ResponseWriter, r *http.Request, name string) bool {
	content, err := files.ReadFile(name)
	if err == nil {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
		write(w, r, http.StatusOK, staticTypes[path.Ext(name)], content)
	}
	return err == nil
}
