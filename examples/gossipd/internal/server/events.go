package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// publishPath is the only route that takes a value in the body of a POST request. It does not use PUT, because proxies
// and HTTP clients repeat a PUT request after a failure, which would publish the event twice.
const publishPath = "/v1/event"

// resumePath is the route that takes a position in the body of a POST request, because proxies limit the length of a
// URL.
const resumePath = "/v1/watch-events"

// maxPosition is the maximum size in bytes of such a body. It is also the default limit of nginx, and is enough for a
// position with [events.MaxSenders] senders.
const maxPosition = 1 << 20

var errNotConfirmed = errors.New("subscribers may still receive the event, so publishing it again may duplicate it")

// publish publishes the body of r as an event.
func (s *Server) publish(r *http.Request) (any, error) {
	query := r.URL.Query() // FormValue would consume a body that curl has labeled as a form
	replicas, err := parseReplicas(query)
	if err != nil {
		return nil, err
	}
	timeout, err := api.DurationParam(query, "timeout")
	if err != nil {
		return nil, err
	}
	payload, err := s.readBody(r, events.MaxPayload, func(size any) error {
		return fmt.Errorf("%w: the payload has %v bytes, and the limit is %d", gossip.ErrTooLarge, size, events.MaxPayload)
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), max(minTimeout, cmp.Or(timeout, api.DefaultTimeout)))
	defer cancel()
	err = events.For(s.Node).Publish(untilAbandoned(ctx), query.Get("topic"), payload, &events.Options{Replicas: replicas})
	switch {
	case errors.Is(err, gossip.ErrTooFewPeers), errors.Is(err, gossip.ErrStopped), err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%w: %w", err, errNotConfirmed)
	case errors.Is(err, events.ErrTooManyTopics):
		return nil, fmt.Errorf("%w: use a fixed set of topics, and put what varies into the payload", err)
	}
	return api.Written{Replicas: replicas}, withAdvice(err)
}

// readPosition returns the position in the parameter "from", or in the body of a POST request.
func (s *Server) readPosition(r *http.Request) (p events.Position, err error) {
	text := []byte(r.URL.Query().Get("from"))
	if r.Method == http.MethodPost {
		defer clientOf(r).release() // a watch lasts too long to keep a reservation
		body, err := s.readBody(r, maxPosition, func(size any) error {
			return fmt.Errorf("%w: the position has %v bytes, and the limit is %d", gossip.ErrTooLarge, size, maxPosition)
		})
		switch {
		case err != nil:
			return p, err
		case len(text) == 0:
			text = body
		case len(body) > 0:
			return p, errors.New("the request has two positions: send either a body or the parameter from")
		}
	}
	err = p.UnmarshalText(text)
	return p, err
}

// watchEvents subscribes to a topic. It reserves no memory, because a subscription has no queue or snapshot.
func (s *Server) watchEvents(r *http.Request) (iter.Seq[api.Event], error) {
	from, err := s.readPosition(r)
	if err != nil {
		return nil, err
	}
	topic, withProgress := r.FormValue("topic"), r.FormValue("progress") == "true"
	withPositions := withProgress || r.FormValue("positions") == "true"
	opts := events.SubscribeOptions{From: from, Replay: r.FormValue("replay") == "true"}
	// A client that wants to resume needs a position even if its watch ends before the first event.
	bus, sendsStart := events.For(s.Node), withPositions && opts.From.IsZero() && !opts.Replay
	if sendsStart {
		if opts.From, err = bus.Position(topic); err != nil {
			return nil, err
		}
	}
	var send func(api.Event) bool // set when the iteration begins
	if withProgress {             // only on request, because a client may take any line but a gap for an event
		opts.Progress = func(p events.Position) {
			if !send(api.Event{Event: api.Progress, Topic: topic, Position: p.String()}) {
				clientOf(r).cancel() // ends the subscription, so that send is not called again
			}
		}
	}
	all, err := bus.Subscribe(r.Context(), topic, &opts)
	if err != nil {
		return nil, err
	}
	lines := filterMap(all, func(e events.Event[[]byte]) (api.Event, bool) {
		id := uint64(e.Sender)
		shown := api.Event{Event: api.Published, Topic: topic, NodeID: id, NodeIDStr: id,
			Node: s.Node.NodeName(e.Sender), Seq: e.Seq}
		if withPositions { // only on request, because a position grows with the number of senders
			shown.Position = e.Position.String()
		}
		payload, err := e.Value()
		if gap, ok := errors.AsType[*events.Gap](err); ok {
			shown.Event, shown.Missed, shown.Node = api.Gap, gap.Count, cmp.Or(gap.SenderName, shown.Node)
			shown.Reason = strings.ReplaceAll(gap.Reason.String(), " ", "_")
			return shown, true
		}
		shown.RawBytes = payload
		if payload == nil {
			shown.RawBytes = []byte{} // null is reserved for gaps
		}
		if len(payload) <= pieceSize && utf8.Valid(payload) { // writeJSON fills in the text of a larger payload
			shown.Text = string(payload)
		}
		return shown, true
	})
	return func(yield func(api.Event) bool) {
		send = yield
		if !sendsStart || yield(api.Event{Event: api.Started, Topic: topic, Position: opts.From.String()}) {
			lines(yield)
		}
	}, nil
}
