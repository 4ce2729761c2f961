package report

import (
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// callOutcomes describes the frames of a call that have no payload.
var callOutcomes = map[wire.CallKind]string{
	wire.CallCancel:    "cancel",
	wire.CallCanceled:  "canceled",
	wire.CallPanicked:  "handler panicked",
	wire.CallTooLarge:  "response too large",
	wire.CallNoHandler: "no handler",
	wire.CallBusy:      "handler busy",
	wire.CallStopping:  "node stopping",
}

// describeCall describes a frame of package calls. It returns false if raw is another frame, or only a heartbeat.
func describeCall(raw []byte) (string, bool) {
	c, err := wire.DecodeCall(raw)
	if err != nil || c.Kind == wire.CallHeartbeat {
		return "", false
	}
	what, ok := callOutcomes[c.Kind]
	switch {
	case ok:
	case c.Kind == wire.CallRequest:
		what = fmt.Sprintf("request %s %s", backquoteStart(c.Method), backquoteStart(string(c.Payload)))
	case c.Kind == wire.CallOK:
		what = "response " + backquoteStart(string(c.Payload))
	default:
		what = "error " + backquoteStart(string(c.Payload))
	}
	return fmt.Sprintf("call %d: %s", c.ID, what), true
}

// A handling is one run of a handler.
type handling struct {
	start, returned *simhost.Record // the second is nil if the handler has not returned
}

// calls returns an episode for each call.
func (j *journal) calls(c *clues) (all []*episode) {
	// The number of a request is unique only on its connection, which the two ends cannot name. If a request is
	// repeated with the same number on a new connection, a handler is attributed to the latest one that has none yet.
	type request struct {
		from, to, seq uint64
		method        string
		payload       simhook.Payload
	}
	sent := map[request][]*episode{}
	byStart := map[*simhook.Record]*episode{} // by the record of the start of the call, and of its handler
	handlings := map[*episode]handling{}
	for _, r := range j.records {
		e := byStart[r.Of]
		switch {
		case r.Name == hook.BucketsMethod: // not a call of the application
		case r.Kind == simhook.CallStarted:
			e = j.newCall(r)
			e.outcome = func() []string { return []string{j.handlerText(handlings[e], c), j.returnText(e)} }
			byStart[r.Record], all = e, append(all, e)
		case r.Kind == simhook.HandlerStarted:
			id := request{r.Peer, r.Node, r.Seq, r.Name, r.Payload}
			if n := len(sent[id]); e == nil && n > 0 {
				e, sent[id] = sent[id][n-1], sent[id][:n-1]
			}
			if e != nil { // otherwise the caller does not use the clock of a host
				byStart[r.Record], handlings[e] = e, handling{start: r}
				e.effects, e.end = 1, r.At
			}
		case e == nil:
		case r.Kind == simhook.CallSent:
			id := request{e.start.Node, e.start.Peer, r.Seq, e.name, e.payload}
			sent[id] = append(sent[id], e)
		case r.Kind == simhook.HandlerReturned:
			handlings[e], e.end = handling{handlings[e].start, r}, r.At
		case r.Kind == simhook.CallReturned:
			e.returned = r
		}
	}
	for _, e := range all {
		e.end = max(e.end, j.returnedAt(e))
	}
	return all
}

func (j *journal) newCall(r *simhost.Record) *episode {
	e := newEpisode(r)
	host, ok := j.hostOf[r.Peer]
	switch {
	case r.ByHost:
		e.action, e.hosts = "calls "+simhost.Name(int(r.Peer)), append(e.hosts, int(r.Peer))
	case ok:
		e.action, e.hosts = fmt.Sprintf("calls %s on %s", r.Name, simhost.Name(host)), append(e.hosts, host)
	default:
		e.action = fmt.Sprintf("calls %s on node %d", r.Name, r.Peer)
	}
	return e
}

// handlerText says whether and when a handler ran, and what it returned.
func (j *journal) handlerText(h handling, c *clues) string {
	switch {
	case h.start == nil:
		return "no handler ran"
	case h.returned == nil:
		return fmt.Sprintf("the handler started at %s, and %s", millis(h.start.At), j.unfinished(h.start, "had not returned"))
	}
	when := "at " + millis(h.start.At)
	if h.returned.At > h.start.At {
		when = fmt.Sprintf("from %s to %s", millis(h.start.At), millis(h.returned.At))
	}
	if err := h.returned.Err; err != nil {
		return fmt.Sprintf("the handler ran %s and failed: %s", when, strings.TrimPrefix(err.Error(), "handler: "))
	}
	return fmt.Sprintf("the handler ran %s and returned %s", when, c.excerpt(h.returned.Payload))
}
