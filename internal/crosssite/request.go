package crosssite

import (
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
)

// Host returns the host of r without its port, in the form in which hosts are compared.
func Host(r *http.Request) string { return plainHost(r.Host) }

func plainHost(host string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: strings.TrimSpace(host)}).Hostname(), "."))
}

// MachineNames returns the hostname, also in the domains that are reserved for local networks.
func MachineNames() []string {
	name, err := os.Hostname()
	if err != nil {
		return nil
	}
	return []string{name, name + ".local", name + ".home.arpa", name + ".internal"}
}

// AllowsHost reports whether the host of r is safe from DNS rebinding: it is an address, localhost or one of names.
// With TLS every host is safe, since the browser checks the certificate.
func AllowsHost(r *http.Request, names []string) bool {
	host := Host(r)
	_, err := netip.ParseAddr(host)
	if r.TLS != nil || err == nil || host == "localhost" {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool { return plainHost(name) == host })
}

// IsFromOwnPage reports whether the user, or a page of the same host and port, has sent r. Browsers send
// Sec-Fetch-Site only over TLS and to loopback; elsewhere, Origin and Referer tell. There, a page can send a GET with
// neither header, but it cannot read the answer.
func IsFromOwnPage(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site == "same-origin" || site == "none"
	}
	return NamesOwnHost(r, "Origin") && NamesOwnHost(r, "Referer")
}

// IsLink reports whether r may be the request for a link that the user has followed, from any site.
func IsLink(r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	if r.Header.Get("Sec-Fetch-Site") != "" {
		return r.Header.Get("Sec-Fetch-Dest") == "document"
	}
	return NamesOwnHost(r, "Origin")
}

// NamesOwnHost reports whether a header is missing, or has a URL with the host and port of r.
func NamesOwnHost(r *http.Request, header string) bool {
	value := r.Header.Get(header)
	if value == "" {
		return true
	}
	u, err := url.Parse(value)
	return err == nil && strings.EqualFold(u.Host, r.Host)
}

// isBrowser reports whether r has the headers that a browser adds by itself. guard_test.go has recorded examples.
func isBrowser(r *http.Request) bool {
	h := r.Header
	switch {
	case h.Get("Sec-Fetch-Site") != "":
		return true
	case h.Get("Sec-Fetch-Mode") != "": // Node's fetch: a browser sends both headers or neither, and a page sets neither
		return false
	case isBrowserAgent(r.UserAgent()):
		return true
	}
	// Firefox lets a page replace User-Agent. The page can empty Accept-Language, but it can remove neither that header
	// nor Connection. Deno's fetch sends only the first, and most other programs at most the second.
	return h.Values("Accept-Language") != nil && h.Get("Connection") != ""
}

// isBrowserAgent reports whether a User-Agent is that of a browser. PowerShell and many monitors begin theirs in the
// same way.
func isBrowserAgent(agent string) bool {
	isProgram := strings.Contains(agent, "PowerShell") || strings.Contains(agent, "(compatible")
	return strings.HasPrefix(agent, "Mozilla/") && !isProgram
}

// claimsPage reports whether r says by its Origin that a page has sent it. Some websocket libraries always send an
// Origin. They name the server in it, with or without scheme and port, or "http://localhost".
func claimsPage(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return origin != ""
	}
	if _, rest, ok := strings.Cut(origin, "://"); ok {
		origin = strings.TrimSuffix(rest, "/")
	}
	isDefault := strings.EqualFold(origin, r.Host) || strings.EqualFold(origin, Host(r)) || origin == "localhost"
	return !isDefault
}
