package livestest

// This file tests the key in which a node stores how long it has waited for each former member.

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
)

const (
	waitsKey = "gossip.waits"
	noWaits  = `{"version":1,"waited":{}}`
)

// waitsOf returns a value of waitsKey in format 1, with a wait for node 1 of a fleet.
func waitsOf(waited time.Duration) string {
	return fmt.Sprintf(`{"version":1,"waited":{"%d":%d}}`, uint64(gossip.MakeNodeID("web-1")), waited)
}

func (f *fleet) wantWaits(want string) {
	f.Helper()
	f.RunFor(time.Second)
	if got, err := f.specs[0].disk.Get(f.Context(), waitsKey); string(got) != want {
		f.Errorf("%s = %s, %v, want %s", waitsKey, got, err, want)
	}
}

func (f *fleet) wantStartIn(want time.Duration) {
	f.Helper()
	f.ordered(0)
	if took := f.pods[0].took; (took - want).Abs() > 100*time.Millisecond {
		f.Errorf("the start took %v, want %v", took, want)
	}
}

func TestStoredWaits(t *testing.T) {
	const whole = 25 * time.Second
	for _, tt := range []struct {
		name, value string
		took        time.Duration
		isDamaged   bool
	}{
		{name: "no member", value: noWaits, took: whole},
		{name: "a part of the time", value: waitsOf(10 * time.Second), took: 15 * time.Second},
		{name: "all of the time", value: waitsOf(whole), took: time.Second},
		{name: "another member and an unknown field", value: `{"version":1,"waited":{"7":25000000000},"later":true}`, took: whole},
		{name: "empty", took: whole, isDamaged: true},
		{name: "truncated", value: waitsOf(whole)[:30], took: whole, isDamaged: true},
		{name: "null", value: "null", took: whole, isDamaged: true},
		{name: "a later version", value: `{"version":2,"waited":{}}`, took: whole, isDamaged: true},
		{name: "negative", value: waitsOf(-time.Hour), took: whole, isDamaged: true},
		{name: "too long", value: waitsOf(1<<63 - 1), took: whole, isDamaged: true},
	} {
		liveWith(t, 2, first, tt.name, func(f *fleet) {
			f.powerLoss()
			f.must(f.specs[0].disk.Put(f.Context(), waitsKey, []byte(tt.value)))
			f.wantStartIn(tt.took)
			p := f.pods[0]
			if got := p.log.Count("failed to load how long") > 0; got != tt.isDamaged {
				f.Errorf("warned of damage = %v, want %v", got, tt.isDamaged)
			}
			if got, err := p.get(token), p.Status().StoreError; got != "valid" || err != nil {
				f.Errorf("the token is %q and StoreError is %v, want an intact store", got, err)
			}
			f.wantWaits(waitsOf(whole))
			f.ordered(1)
			f.wantWaits(noWaits)
		})
	}

	liveWith(t, 2, first, "every read and write of the key fails", func(f *fleet) {
		f.powerLoss()
		disk, errBroken := f.specs[0].disk, errors.New("bad sector")
		f.must(disk.Put(f.Context(), waitsKey, []byte(waitsOf(whole))))
		f.specs[0].disk = &gossipfake.Store{
			Base: disk,
			GetFunc: func(ctx context.Context, key string) ([]byte, error) {
				if key == waitsKey {
					return nil, errBroken
				}
				return disk.Get(ctx, key)
			},
			PutFunc: func(ctx context.Context, key string, value []byte) error {
				if key == waitsKey {
					return errBroken
				}
				return disk.Put(ctx, key, value)
			},
		}
		f.ordered(0)
		if took := f.pods[0].took; took < whole || took > whole+10*time.Second {
			f.Errorf("the start took %v, want a whole wait", took)
		}
		f.pods[0].put(token, "renewed", stored)
	})

	liveWith(t, 2, first, "a healthy restart writes no waits", func(f *fleet) {
		f.powerLoss()
		f.parallel(0, 1)
		f.stop(0)
		f.ordered(0)
		f.RunFor(10 * time.Second)
		f.wantWaits("")
	})
}

func TestStoredWaitForForgottenMember(t *testing.T) {
	skipUnlessFull(t, "simulates four hours")
	liveWith(t, 2, first, "the member returns after it has been forgotten", func(f *fleet) {
		f.powerLoss()
		f.ordered(0)
		f.RunFor(4 * time.Hour)
		f.ordered(1)
		f.wantWaits(noWaits)
	})
}
