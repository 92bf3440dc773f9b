// Package console answers: what does an operator see in a browser?
//
// It serves pages about the cluster, its keys and the wear of its disk. They are rendered here, from templates/. All
// work without JavaScript; static/console.js only keeps them up to date.
//
// Invariants:
//
//  1. A page shows no key that its user could not read through the API, and changes go through the API.
//  2. Keys and values reach a page only as strings that html/template escapes.
//  3. GET changes nothing and reveals no Secret. POST needs the token of a page, except for a logout.
//  4. The size of a page is bounded, whatever is stored.
//  5. On the console's own port, only the login page and the static files need no login.
package console
