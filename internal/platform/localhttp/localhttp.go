// Package localhttp decides whether an HTTP request was made on this machine. Handlers that a program may mount on a public
// port use it to reserve their secrets and their dangerous requests for operators.
package localhttp

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Remedy says how to make a request that [Check] accepts.
const Remedy = "send the request to localhost on the node's machine, without a proxy (on Kubernetes, use kubectl port-forward or kubectl exec)"

// Check returns nil if a client on this machine has made r on its own behalf, over loopback or a Unix socket. Otherwise the
// error says why r is not local, and may be shown to the client.
//
// The address of the connection does not suffice, because a reverse proxy on this machine connects from loopback on behalf of
// anyone, and a browser does so on behalf of any site. Check cannot recognize a forwarder that leaves no trace in the request,
// such as an SSH tunnel or kubectl port-forward.
func Check(r *http.Request) error {
	server, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if server == nil || server.Network() != "unix" {
		// The sidecar of a service mesh connects from a loopback address, but to the address of the pod.
		if !isLoopback(r.RemoteAddr) || server != nil && !isLoopback(server.String()) {
			return errors.New("the request did not arrive over loopback")
		}
		// In DNS rebinding, a site points its own name at this machine, and so becomes the origin of the handler.
		if !namesThisMachine(r.Host) {
			return errors.New("the Host header is neither localhost nor a loopback address")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if isForwardingHeader(name) {
			return fmt.Errorf("the header %.60s shows that a proxy has forwarded the request", name)
		}
	}
	// A bare proxy_pass of nginx rewrites Host and adds no forwarding header. Only its protocol version gives it away.
	if r.ProtoMajor == 1 && r.ProtoMinor == 0 {
		return errors.New("the request uses HTTP/1.0, as proxies do")
	}
	// CrossOriginProtection passes every GET, because browsers keep the response from other origins. They do not if the program
	// wraps its handlers in a permissive CORS policy. Such a GET has an Origin, and following a link has none.
	checked := *r
	if r.Header.Get("Origin") != "" {
		checked.Method = http.MethodPost
	}
	if http.NewCrossOriginProtection().Check(&checked) != nil {
		return errors.New("a browser has sent the request for a page of another origin")
	}
	return nil
}

func isLoopback(hostPort string) bool {
	addr, err := netip.ParseAddrPort(hostPort)
	return err == nil && addr.Addr().IsLoopback()
}

// namesThisMachine reports whether the value of a Host header means this machine, whatever DNS says. That includes the
// unspecified address, which a server that listens on all interfaces prints as its own.
func namesThisMachine(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	ip := net.ParseIP(name)
	return strings.EqualFold(name, "localhost") || ip.IsLoopback() || ip.IsUnspecified()
}

// isForwardingHeader reports whether proxies add the header with the given canonical name.
func isForwardingHeader(name string) bool {
	switch name {
	case "Via", "X-Real-Ip", "Cf-Connecting-Ip":
		return true
	}
	return strings.Contains(name, "Forwarded") || strings.HasSuffix(name, "Client-Ip") || strings.HasPrefix(name, "X-Envoy-")
}
