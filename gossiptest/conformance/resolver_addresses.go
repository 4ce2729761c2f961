package conformance

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/transport"
)

// An addressForm is a way to write the host of a TCP address.
type addressForm struct{ name, example string }

var (
	ipv4Form     = addressForm{"an IPv4 address", "127.0.0.1:7946"}
	ipv6Form     = addressForm{"an IPv6 address", "[::1]:7946"}
	hostForm     = addressForm{"a host name", "localhost:7946"}
	addressForms = []addressForm{ipv4Form, ipv6Form, hostForm}
)

// usualPage is the number of addresses that many registries return in one response.
const usualPage = 100

func isTCP(a transport.Addr) bool { return strings.TrimRight(a.Network(), "46") == "tcp" }

// matches reports whether a has the form f, or has been resolved from it.
func (f addressForm) matches(a transport.Addr) bool {
	host, _, err := net.SplitHostPort(a.String())
	switch {
	case err != nil || !isTCP(a):
		return false
	case f == hostForm && a.ServerName() != "":
		return true
	case strings.Contains(host, ":"):
		return f == ipv6Form
	case net.ParseIP(host) != nil:
		return f == ipv4Form
	}
	return f == hostForm
}

// checkBrackets does not consult the harness's Want, which may have been built with the same mistake. It accepts an
// address without a colon, which a harness may use as a mere label.
func checkBrackets(addrs []transport.Addr) error {
	for _, a := range addrs {
		if _, _, err := net.SplitHostPort(a.String()); err != nil && isTCP(a) && strings.Contains(a.String(), ":") {
			return fmt.Errorf("the resolver returned an address that cannot be dialed: %w; use net.JoinHostPort", err)
		}
	}
	return nil
}

// tryAddressForms checks the addresses of the harness's source, and names the missing forms, because the suite
// cannot add any. A wrapper gets every form.
func (p *pageCounter) tryAddressForms(ctx context.Context, tr *resolverTrial) {
	got := tr.wantAddrs(ctx)
	tr.must(checkBrackets(got))
	if tr.harness.Want == nil {
		tr.notChecked("whether the result is complete; set the harness's Want")
	} else if len(got) <= usualPage && !p.isPaged(ctx, tr) {
		tr.maybeNotChecked(fmt.Sprintf("a list longer than a page or a packet, if that holds %d or more; give the source of New more addresses, and add them to Want", len(got)))
	}
	hasTCP, advice := slices.ContainsFunc(got, isTCP), "the resolver from New returns none; add one to its source and to Want"
	if tr.harness.Wrap != nil {
		var source probeResolver
		for _, f := range addressForms {
			source.addrs = append(source.addrs, transport.MakeAddr("tcp", f.example))
		}
		tr.onTest(ctx, func() { tr.use(tr.harness.Wrap(source)) })
		passed, _ := tr.firstResult(ctx) // a wrapper may filter or reject addresses
		tr.mustAfter("with "+showAddrs(source.addrs)+" in the wrapped resolver", checkBrackets(passed))
		got, hasTCP, advice = slices.Concat(got, passed), true, "the wrapper does not pass it on"
	}
	if !hasTCP {
		tr.skip("the resolver from New returns no TCP address; add some if its source can hold them")
	}
	for _, f := range addressForms {
		if !slices.ContainsFunc(got, f.matches) {
			tr.notChecked(fmt.Sprintf("%s such as %s, because %s", f.name, f.example, advice))
		}
	}
}
