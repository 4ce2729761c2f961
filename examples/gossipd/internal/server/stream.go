package server

import (
	"context"
	"io"
	"iter"
	"net/http"
	"sync"
	"time"
)

const (
	// heartbeat is sent on every stream, so that proxies do not close it as idle. It is a space, which JSON allows
	// before the next value. Existing clients would report a new kind of event as a change, and those that decode
	// each line would fail on an empty one.
	heartbeat = " "

	// heartbeatInterval is well below the usual idle timeouts of proxies, which are 30 to 60 seconds.
	heartbeatInterval = 15 * time.Second
)

// streamHandler returns a handler that streams the values of the sequence returned by f, one JSON object per line,
// until the sequence ends or the client disconnects. The sequence must end when the request's context is canceled.
func streamHandler[T any](f func(*http.Request) (iter.Seq[T], error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var seq iter.Seq[T]
		err := beginStream(r)
		if err == nil {
			err = clientOf(r).beginWatch()
		}
		if err == nil {
			seq, err = f(r)
		}
		if err != nil {
			respondError(w, r, err)
			return
		}
		stream(w, r, seq, heartbeatInterval)
	})
}

// stream sends the values of seq as the response to r, and a heartbeat at the given interval.
func stream[T any](w http.ResponseWriter, r *http.Request, seq iter.Seq[T], interval time.Duration) {
	c := clientOf(r)
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx holds events back until its buffer is full
	flush := http.NewResponseController(w).Flush
	if flush() != nil { // send the headers now, so that the client knows the stream has started
		return
	}

	writing := make(chan struct{}, 1) // has an element during a write, so that a heartbeat cannot split a value
	text := heartbeat
	if r.URL.Query().Get("newlines") == "true" { // for clients that limit the length of a line, such as bufio.Scanner
		text = "\n"
	}
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	defer c.cancel()
	heartbeats.Go(func() {
		defer c.cancel() // ends seq if the client has disconnected
		every(r.Context(), interval, func() bool {
			select {
			case writing <- struct{}{}:
				defer func() { <-writing }()
			default:
				return true // a value is being sent, so the stream is not idle
			}
			_, err := io.WriteString(w, text)
			return err == nil && flush() == nil
		})
	})
	send := func(v T) bool {
		writing <- struct{}{}
		defer func() { <-writing }()
		c.isSending.Store(true)
		defer c.isSending.Store(false)
		return writeJSON(w, v, "\n") == nil && flush() == nil
	}
	for v := range seq {
		if !send(v) {
			return
		}
	}
}

// every calls f at the given interval until f returns false or ctx is canceled.
func every(ctx context.Context, interval time.Duration, f func() bool) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if !f() {
				return
			}
		}
	}
}

// filterMap returns a sequence of the results of convert, omitting events for which convert returns false.
func filterMap[E, T any](events iter.Seq[E], convert func(E) (T, bool)) iter.Seq[T] {
	return func(yield func(T) bool) {
		for e := range events {
			if v, ok := convert(e); ok && !yield(v) {
				return
			}
		}
	}
}
