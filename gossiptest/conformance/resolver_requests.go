package conformance

import (
	"context"
	"errors"
	"io"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// The code in this file finds out which advice a harness already follows, so that the list of what was not checked can omit
// it. It counts the HTTP requests that a resolver makes with the context of a lookup. Nothing here fails a case, and the
// advice stays in the list for a resolver that uses another protocol.

// countRequests is like lookUp for the resolver under test, but also returns the number of HTTP requests.
func (tr *resolverTrial) countRequests(ctx context.Context) (addrs []transport.Addr, requests int, err error) {
	var n atomic.Int32
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { n.Add(1) }})
	addrs, err = lookUp(ctx, tr.r, time.Second)
	return addrs, int(n.Load()), err
}

// A pageCounter tells whether a list has several pages. A lookup may need several requests for other reasons, such as a
// login or a redirect, so the counter compares it with a lookup of an empty source.
type pageCounter struct {
	base atomic.Int32 // the requests in one lookup of the harness's Nobody, or 0 if unknown
}

// isPaged makes a lookup, and reports whether it has read several pages. About one request per address is not paging, but
// a resolver that asks for the details of each peer.
func (p *pageCounter) isPaged(ctx context.Context, tr *resolverTrial) bool {
	base := int(p.base.Load())
	if base == 0 {
		return false
	}
	addrs, requests, err := tr.countRequests(ctx)
	return err == nil && requests > base && requests-base < len(addrs)/2
}

// failureKinds records how lookups have failed in the modes of a harness's Flaky.
type failureKinds struct {
	breaksOff    bool // a response has ended early
	fewest, most int  // the number of requests in the lookups that failed otherwise, or 0
}

// note records the first lookup of a mode.
func (k *failureKinds) note(requests int, err error) {
	switch {
	case err == nil:
	case errors.Is(err, io.ErrUnexpectedEOF) || strings.Contains(err.Error(), io.ErrUnexpectedEOF.Error()): // need not be wrapped
		k.breaksOff = true
	case k.most == 0:
		k.fewest, k.most = requests, requests
	case requests > 0:
		k.fewest, k.most = min(k.fewest, requests), max(k.most, requests)
	}
}

// listUnseen lists the kinds of failure that were not seen. A lookup that succeeds needs the given number of requests, so a
// failed one with more has only been retrying.
func (k *failureKinds) listUnseen(tr *resolverTrial, requests int) {
	if !k.breaksOff {
		tr.maybeNotChecked("a response that breaks off, unless one kind of failure of Flaky's setFailing causes that")
	}
	if k.fewest == k.most || k.most > requests {
		tr.maybeNotChecked("a later page that fails, unless one kind of failure of Flaky's setFailing causes that")
	}
}
