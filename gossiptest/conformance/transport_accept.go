package conformance

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/transport"
)

// A transport whose Accept has failed usually closes itself, so that a case first sees a refused dial or a closed link.
// The code in this file finds the error of Accept, which names the actual fault.

// An acceptWatch records the first error that a transport's Accept returns before the case closes the transport.
type acceptWatch struct {
	turn     chan struct{} // a semaphore, because the caller of a transport runs only one Accept at a time
	isClosed atomic.Bool
	failed   atomic.Pointer[error]
}

func newAcceptWatch() *acceptWatch { return &acceptWatch{turn: make(chan struct{}, 1)} }

func (w *acceptWatch) accept(t transport.Transport) (transport.Link, error) {
	w.turn <- struct{}{}
	defer func() { <-w.turn }()
	l, err := t.Accept()
	if err != nil && !w.isClosed.Load() {
		w.failed.CompareAndSwap(nil, &err)
	}
	return l, err
}

// provokeAccept calls Accept on the open transports for a moment, because the case may not have been accepting when one
// of them failed. The calls return when the harness closes the transports.
func provokeAccept(ts []transport.Transport) {
	const maxLinks = 1000 // that may be waiting in front of the error
	failed := make(chan struct{}, len(ts))
	for _, t := range ts {
		if t.(countedTransport).accepts.isClosed.Load() {
			continue
		}
		go func() {
			for range maxLinks {
				l, err := t.Accept()
				if err != nil || l == nil {
					failed <- struct{}{}
					return
				}
			}
		}()
	}
	await(failed, 10*tick)
}

// diagnoseAccept returns a function for trial.diagnose that blames the first of ts whose Accept has failed. The elements
// of ts are countedTransports, and rule is the rule that such a failure breaks.
func diagnoseAccept(ts []transport.Transport, rule string) func(symptom error) (string, error) {
	return func(symptom error) (string, error) {
		if symptom != nil {
			provokeAccept(ts)
		}
		for i, t := range ts {
			failed := t.(countedTransport).accepts.failed.Load()
			if failed == nil {
				continue
			}
			cause := fmt.Errorf("Transport.Accept at transport %d failed although the transport was not closed: %w", i, *failed)
			switch {
			case symptom == nil:
				return rule, cause
			case errors.Is(symptom, *failed) && strings.Contains(symptom.Error(), "Accept"): // the case has reported it
				return rule, symptom
			}
			return rule, fmt.Errorf("%w\nthe case then failed: %w", cause, symptom)
		}
		return "", nil
	}
}
