package console

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"

	"limpet/api/ops"
	"limpet/internal/crosssite"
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
	if r.TLS != nil || isLoopbackHost(crosssite.Host(r)) { // elsewhere, browsers ignore it with an error
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
}

func isLoopbackHost(host string) bool {
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}

// isFromOwnPage reports whether the user or a page of the console has sent r. Other sites may only link to the first
// page.
func isFromOwnPage(r *http.Request) bool {
	isEntry := r.URL.Path == ops.ConsolePath || r.URL.Path == link("login")
	return crosssite.IsFromOwnPage(r) || isEntry && crosssite.IsLink(r)
}

// isProxied also recognises a proxy that adds no header: the browser's own pages then have another host than r.
func isProxied(r *http.Request) bool {
	return slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, func(name string) bool { return r.Header.Get(name) != "" }) ||
		r.Header.Get("Sec-Fetch-Site") == "same-origin" && !(crosssite.NamesOwnHost(r, "Origin") && crosssite.NamesOwnHost(r, "Referer"))
}

// isLocal reports whether r has come to a port that only this machine reaches, and not through a proxy.
func (c *Console) isLocal(r *http.Request) bool {
	if !isLoopbackHost(crosssite.Host(r)) || isProxied(r) {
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
