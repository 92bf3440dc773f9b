// Package crosssite decides whether a browser has sent a request for a page of another site.
//
// A browser on a machine that reaches a port sends requests there for any page that it shows. The page has two ways:
//
//  1. It names the port's address: in a form, in fetch, in a websocket. Sec-Fetch-Site, Origin or Referer then name
//     the other site. See IsFromOwnPage.
//  2. Its owner points the page's own name at the port (DNS rebinding). The browser then treats the port as the
//     page's own server, and only the header Host has the other site's name. See AllowsHost.
//
// Programs may use any host name, so Guard must tell them from browsers. The console serves only browsers, and
// applies both rules to every request.
//
// The package does not authenticate: a program can send any header.
package crosssite
