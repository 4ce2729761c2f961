// Package proxytest checks a service behind a reverse proxy on its own machine: what a visitor can reach, and whether a
// rolling restart fails a request. The tests of nginx and HAProxy need the build tag "proxies", and those programs in the
// PATH. "make servers ONLY=visitors" runs them.
package proxytest
