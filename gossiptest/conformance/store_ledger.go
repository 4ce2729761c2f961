package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/storage"
)

// A ledger records the writes of each key.
type ledger map[string]keyWrites

// keyWrites holds the values that were written to a key, where nil stands for a missing key.
type keyWrites struct {
	stored  []byte   // from the last write that has succeeded
	pending [][]byte // from all writes that have failed, any of which may take effect at any time
}

// write puts value, or deletes key if value is nil.
func (l ledger) write(ctx context.Context, s storage.Store, key string, value []byte) error {
	var err error
	if value == nil {
		err = deleteKey(ctx, s, key)
	} else {
		err = putValue(ctx, s, key, value)
	}
	l.record(key, value, err)
	return err
}

// record is like write for a call that the caller has made.
func (l ledger) record(key string, value []byte, err error) {
	w := l[key]
	if err == nil {
		w.stored = value
	} else {
		w.pending = append(w.pending, value)
	}
	l[key] = w
}

// possible returns the values that key may have.
func (l ledger) possible(key string) [][]byte {
	return append([][]byte{l[key].stored}, l[key].pending...)
}

// read gets key. The first result describes a wrong answer, and the second is the error of a Get that has no answer.
func (l ledger) read(ctx context.Context, s storage.Store, key string) (wrong, failed error) {
	got, err := s.Get(ctx, key)
	return l.check(key, got, err)
}

// check is like read for the results of a Get that the caller has made.
func (l ledger) check(key string, got []byte, err error) (wrong, failed error) {
	isMissing := errors.Is(err, storage.ErrNotFound)
	matches := func(value []byte) bool { return (value == nil) == isMissing && bytes.Equal(got, value) }
	switch {
	case errors.Is(err, storage.ErrDamaged):
		return fmt.Errorf("a Get of %s returned ErrDamaged, which is only for a value that is permanently lost: %w", showKey(key), err), nil
	case err != nil && !isMissing && got == nil:
		return nil, fmt.Errorf("get of %s: %w", showKey(key), err)
	case (err == nil || isMissing) && slices.ContainsFunc(l.possible(key), matches):
		return nil, nil
	}

	w, isWritten := l[key]
	want := showStored(w.stored)
	if len(w.pending) > 0 {
		want += " or " + showStored(w.pending[len(w.pending)-1])
	}
	if len(w.pending) > 1 {
		want += " or the result of another failed write"
	}
	wrong = fmt.Errorf("a Get of %s returned %s and error %v, want %s", showKey(key), showValue(got), err, want)
	if isWritten && w.stored == nil && len(w.pending) == 0 { // the last write was a Delete that has succeeded
		wrong = breaks(deletedRule, wrong)
	}
	return wrong, nil
}

func showStored(value []byte) string {
	if value == nil {
		return "ErrNotFound"
	}
	return showValue(value)
}
