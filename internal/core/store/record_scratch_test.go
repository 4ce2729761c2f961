package store_test

import (
	"strings"
	"testing"
	"unsafe"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A value that was decoded into a wire.Scratch is overwritten by the next frame, so no form of record may share it.
func TestRecordCopiesScratchValues(t *testing.T) {
	value := strings.Repeat("v", wire.MaxScratchValue)
	for name, b := range map[string]wire.Body{
		"plain":          wire.Body{}.With("k", value),
		"long key":       wire.Body{}.With(strings.Repeat("k", 300), value),
		"tag":            wire.Body{Tag: 1}.With("k", value),
		"unknown fields": wire.Body{Unknown: new(wire.Unknown)}.With("k", value),
	} {
		if got := store.NewRecord(b).Value(); got != value || unsafe.StringData(got) == unsafe.StringData(b.Value()) {
			t.Errorf("%s: the record does not have its own copy of the value", name)
		}
	}
}
