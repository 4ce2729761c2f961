package overlaptest

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

// This file has the terms in which the tests describe the faults of a store, and turns them into verdicts of the kit.

var errInjected = errors.New("the call has failed")

// A call is one call of a method of storage.Store.
type call = gossiptest.StoreCall

// carrying returns a function that reports whether a call is a Put whose value contains text.
func carrying(text string) func(call) bool {
	return func(c call) bool { return strings.Contains(c.Value, text) }
}

// An outcome says how a call of the store ends.
type outcome int

const (
	succeeds           outcome = iota
	fails                      // it returns an error, and has no effect
	failsAfterEffect           // it takes effect, and returns an error
	landsLate                  // it returns an error, and takes effect later
	crashes                    // the process crashes before the call takes effect
	crashesAfterEffect         // the process crashes before the call returns
	isDenied                   // a write fails, and a read breaks the contract by finding nothing
	listsOnePage               // a List breaks the contract by returning only its first ten keys
	hangs                      // it blocks until its context ends, as on a dead connection, and has no effect
	hangsForGood               // it ignores its context, and blocks until the process ends
)

func (o outcome) String() string {
	return [...]string{"succeeds", "fails", "fails after its effect", "lands late", "crashes", "crashes after its effect",
		"is denied", "lists one page", "hangs", "hangs for good"}[o]
}

// A fault is what happens to one call of the store. With the zero value, the call succeeds promptly.
type fault struct {
	outcome     outcome
	stall       time.Duration // how long the call hangs before its outcome, unless its context ends
	lateBy      time.Duration // when a write that lands late takes effect
	isCommitted bool          // whether the stall ignores the context, like a request that is already on its way

	onInterrupt func() // is called if the context of the call ends it; may be nil
}

// An injector chooses the fault of each call of a process. The call waits for the injector, which may therefore let other processes act first.
type injector func(c call) fault

// judge is the rule of the connection of a process.
func (p *process) judge(c call) gossiptest.StoreVerdict {
	var f fault
	if inject := p.currentInjector(); inject != nil {
		f = inject(c)
	}
	if f.stall > 0 || f.outcome != succeeds {
		p.noteTrouble(time.Now().Add(f.stall))
	}
	w := p.world
	w.mu.Lock()
	w.largestPut = max(w.largestPut, len(c.Value))
	w.mu.Unlock()
	if isReplay() {
		w.Logf("%s: %s %s, %d bytes: %v, with a stall of %v", p.label, c.Method, c.Key, len(c.Value), f.outcome, f.stall)
	}

	v := gossiptest.StoreVerdict{Stall: f.stall, IgnoresContext: f.isCommitted || f.outcome == hangsForGood}
	crash := func() {
		w.noteDisturbance(0)
		p.crash()
	}
	v.Done = func(err error) {
		isInterrupted := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
		switch {
		case isInterrupted && f.onInterrupt != nil:
			f.onInterrupt()
		case isInterrupted:
		case f.outcome == crashesAfterEffect:
			crash()
		case f.stall > 0:
			w.noteDisturbance(0)
		}
	}
	switch f.outcome {
	case fails:
		v.Err = errInjected
	case failsAfterEffect:
		c.Apply()
		v.Err = errInjected
	case landsLate:
		v.Late = f.lateBy
		if c.IsWrite() {
			w.noteDisturbance(f.lateBy)
		}
	case crashes:
		crash()
	case isDenied:
		v.Err = map[string]error{"Get": storage.ErrNotFound, "Put": errInjected, "Delete": errInjected}[c.Method]
		v.MaxKeys = -1
	case listsOnePage:
		v.MaxKeys = 10
	case hangs, hangsForGood:
		w.noteDisturbance(0)
		v.Hang = true
	}
	return v
}
