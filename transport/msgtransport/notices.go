package msgtransport

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
)

// These are the messages that the node logs for the transport. docs/logs.md explains those that do not state their remedy.
const (
	outageText      = "no connection to the broker"
	recoveryText    = "reconnected to the broker"
	twinText        = "another process uses this node's inbox"
	unpublishedText = "message not published"
	slowText        = "publishing to the broker is too slow"
	unusableText    = "address cannot be reached through the broker"
	unheardText     = "cannot listen for other nodes on the broker"
	strayText       = "message from the broker ignored"
)

const (
	// maxNotices is the number of notices that can wait for Accept. Further ones are dropped, and their causes recur.
	maxNotices = 8

	// noticeInterval is the least time between two notices of a kind that every message could cause.
	noticeInterval = 10 * time.Second

	// maxUnusable is the number of different addresses that reportUnusable reports.
	maxUnusable = 8

	// maxReasons is the number of different errors in one outage that the log shows without delay.
	maxReasons = 4

	// twinDelay is how long after the start a ping of another run may still come from the node's previous process.
	twinDelay = 30 * time.Second
)

// An outage lasts from the failure of a connection until another one works.
type outage struct {
	err  error // the latest failure
	over chan struct{}

	reasons []string // the texts of its first errors, without their digits, which are mostly ports and times
}

// variant returns the plugin.Notice.Variant for err. The node limits the log lines of each variant separately, so that
// repeated errors do not hide a new one.
func (o *outage) variant(err error) string {
	reason := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	if !slices.Contains(o.reasons, reason) && len(o.reasons) < maxReasons {
		o.reasons = append(o.reasons, reason)
	}
	return strconv.Itoa(slices.Index(o.reasons, reason))
}

func notice(text string, err error) *plugin.Notice { return &plugin.Notice{Text: text, Err: err} }

// notify passes n to the node, without blocking.
func (e *endpoint) notify(n *plugin.Notice) {
	select {
	case e.notices <- n:
	default:
	}
}

// reportOutage records that a connection, or an attempt at one, has failed.
func (e *endpoint) reportOutage(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.outage == nil {
		e.outage = &outage{over: make(chan struct{})}
	}
	e.outage.err = err
	e.notify(&plugin.Notice{Text: outageText, Err: err, Variant: e.outage.variant(err), OutageOver: e.outage.over})
}

// The callers of the following methods hold e.mu.

// outageError returns the error of a dial or a stream that has failed because of the current outage.
func (e *endpoint) outageError() error {
	return flatten(fmt.Errorf("%s: %w", outageText, e.outage.err))
}

// reportUnpublished reports that Publish has failed for a peer's inbox.
func (e *endpoint) reportUnpublished(err error, now instant) {
	if now >= e.unpublishedAt {
		e.unpublishedAt = now + noticeInterval
		e.notify(notice(unpublishedText, err))
	}
}

// reportUnheard reports that the node has failed to listen in the lobby.
func (e *endpoint) reportUnheard(err error, now instant) {
	if now >= e.unheardAt {
		e.unheardAt = now + noticeInterval
		e.notify(notice(unheardText, err))
	}
}

// reportUnusable reports, once, an address that can never be dialed. The node does not log such a seed if another one works.
func (e *endpoint) reportUnusable(to transport.Addr, err error) {
	if len(e.unusable) < maxUnusable && !slices.Contains(e.unusable, to) {
		e.unusable = append(e.unusable, to)
		e.notify(notice(unusableText, fmt.Errorf("%q: %w", redact.URL(to.String()), err)))
	}
}

// reportStray reports that a message of the given size could not be decoded. It does not quote the message, which may hold
// another program's secrets.
func (e *endpoint) reportStray(size int, err error, now instant) {
	if now >= e.strayAt {
		e.strayAt = now + noticeInterval
		e.notify(notice(strayText, fmt.Errorf("a message of %d bytes in inbox %q: %w", size, e.name, err)))
	}
}

// reportTwin reports that a ping of another transport has arrived.
func (e *endpoint) reportTwin(now instant) {
	if now >= e.twinAt {
		e.twinAt = now + noticeInterval
		e.notify(notice(twinText, fmt.Errorf("peers reach only one of the processes at inbox %q; give each its own address", e.name)))
	}
}
