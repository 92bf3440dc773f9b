package console

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"limpet/api/ops"
)

// This file decides where a request may come from.

// contentPolicy allows nothing but the console's own files and requests. Only the policy "console" in console.js may
// turn text into elements.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; " +
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types console"

func setSecurityHeaders(h http.Header, r *http.Request) {
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if r.TLS != nil || isLoopbackHost(hostOf(r)) { // elsewhere, browsers ignore it with an error
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
}

func hostOf(r *http.Request) string { return plainHost(r.Host) }

// plainHost returns a host without its port, in the form in which hosts are compared.
func plainHost(host string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: strings.TrimSpace(host)}).Hostname(), "."))
}

func isLoopbackHost(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}

// allowsHost prevents DNS rebinding: the owner of a name can point it at this member, and a browser then takes the
// console for a page of that owner. With TLS, the browser notices that by the certificate.
func (c *Console) allowsHost(r *http.Request) bool {
	host := hostOf(r)
	_, err := netip.ParseAddr(host)
	return r.TLS != nil || err == nil || host == "localhost" || slices.ContainsFunc(c.cfg.Hosts, func(name string) bool { return plainHost(name) == host })
}

// isFromOwnPage reports whether the user or a page of the console has sent r. Other sites may only link to the first
// page. Browsers send Sec-Fetch-Site only over TLS and to loopback; elsewhere, Origin and Referer tell.
func isFromOwnPage(r *http.Request) bool {
	isEntry := r.Method == http.MethodGet && (r.URL.Path == ops.ConsolePath || r.URL.Path == link("login"))
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site == "same-origin" || site == "none" || isEntry && r.Header.Get("Sec-Fetch-Dest") == "document"
	}
	return namesOwnHost(r, "Origin") && (isEntry || namesOwnHost(r, "Referer"))
}

// namesOwnHost reports whether a header is missing, or has a URL with the host of r.
func namesOwnHost(r *http.Request, header string) bool {
	u, err := url.Parse(r.Header.Get(header))
	return r.Header.Get(header) == "" || err == nil && strings.EqualFold(u.Host, r.Host)
}

// isProxied also recognises a proxy that adds no header: the browser's own pages then have another host than r.
func isProxied(r *http.Request) bool {
	return slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, func(name string) bool { return r.Header.Get(name) != "" }) ||
		r.Header.Get("Sec-Fetch-Site") == "same-origin" && !(namesOwnHost(r, "Origin") && namesOwnHost(r, "Referer"))
}

// isLocal reports whether r has come to a port that only this machine reaches, and not through a proxy.
func (c *Console) isLocal(r *http.Request) bool {
	if !isLoopbackHost(hostOf(r)) || isProxied(r) {
		return false
	}
	switch at := r.Context().Value(http.LocalAddrContextKey).(type) {
	case *net.TCPAddr:
		return at.IP.IsLoopback() && !slices.Contains(c.cfg.OpenPorts, strconv.Itoa(at.Port))
	case *net.UnixAddr:
		return true
	}
	return false
}
