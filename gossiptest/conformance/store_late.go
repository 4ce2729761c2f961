package conformance

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"time"
)

const lateWriteRule = "A Put or Delete that has returned an error may still take effect later, but not after a later Put or " +
	"Delete of the same key has succeeded."

// A lateWriteError reports that a failed write has undone a later one. It violates lateWriteRule, whichever case finds it.
type lateWriteError struct{ error }

func diagnoseLateWrite(symptom error) (rule string, cause error) {
	if errors.As(symptom, new(lateWriteError)) {
		return lateWriteRule, symptom
	}
	return "", nil
}

// raceLateWrites cancels writes, and lets a small Put of the same key race with each. An HTTP request is canceled
// when it has just been sent, and any other call at each of its steps.
//
// The result is advice. A node pauses before it repeats a write, and a store that passes the other cases must not begin
// to fail because the suite provokes a race.
func (tr *storeTrial) raceLateWrites(ctx context.Context) {
	if isShort() {
		tr.notChecked("a canceled write that races with the next one; run without -short")
		return
	}
	l, large := ledger{}, largeValue(0)
	var keys []string
	overtake := func(ending context.Context, value []byte) {
		key := fmt.Sprint("late/", len(keys))
		keys = append(keys, key)
		l.write(ending, tr.s, key, value)
		l.write(ctx, tr.s, key, []byte("newer")) // the ledger records a failure
	}
	for _, value := range [][]byte{[]byte("canceled"), nil} {
		tr.interrupt(ctx, func(ending context.Context, _ int) { overtake(ending, value) })
	}
	for i, hasTime := 0, tr.budget(2*time.Second); i < 30 && hasTime(); i++ {
		ending, cancel := context.WithCancel(ctx)
		trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { cancel() }}
		overtake(httptrace.WithClientTrace(ending, trace), large)
		isHTTP := ending.Err() != nil
		cancel()
		if !isHTTP {
			break
		}
	}

	sleep(ctx, 5*tick)
	for _, key := range keys {
		if wrong, _ := l.read(ctx, tr.s, key); errors.As(wrong, new(lateWriteError)) {
			tr.advise(wrong.Error(), lateWriteRule)
			return
		}
	}
}
