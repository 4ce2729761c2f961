package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// write sets the one flag of these tests on a host.
func (f *flagFleet) write(host int, value string, need int) error {
	ctx, cancel := context.WithTimeout(f.s.Context(), flagTimeout)
	defer cancel()
	_, _, err := setFlag(ctx, f.pod(host).node, "flag:x", []byte(value), need)
	return err
}

// read makes a fresh read of the flag that write sets.
func (f *flagFleet) read(host, need int) (string, error) {
	ctx, cancel := context.WithTimeout(f.s.Context(), flagTimeout)
	defer cancel()
	value, err := freshFlag(ctx, f.pod(host).node, "flag:x", need)
	return string(value), err
}

func TestFreshReadOfAnUnsetFlag(t *testing.T) {
	playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
		if got, err := f.read(1, 2); !errors.Is(err, gossip.ErrNotFound) {
			s.Errorf("freshFlag = %q, %v, want ErrNotFound", got, err)
		}
	})
}

// TestFreshReadsUnderFaults overwrites one flag during faults that lose no data. No fresh read may return a value from
// before the last confirmed one.
func TestFreshReadsUnderFaults(t *testing.T) {
	const instances, majority = 5, 3
	period := 2 * time.Minute
	if testing.Short() {
		period = 20 * time.Second
	}
	gossiptest.RunSeeds(t, recipeSeeds(), func(s *gossiptest.Sim) {
		f := newFlagFleet(s, instances, 0)
		s.Chaos(fault.Chaos{From: s.Now(), Count: 12, Within: period, Max: period / 4,
			Kinds: []fault.Kind{fault.Partition, fault.OneWay, fault.Flap, fault.Slow, fault.Loss, fault.Pause}})
		confirmed := ""
		for n, end := 0, s.Now()+period; s.Now() < end; n++ {
			if value := fmt.Sprintf("%04d", n); f.write(n%instances, value, majority) == nil {
				confirmed = value
			}
			for host := range instances {
				plain, _ := f.pod(host).node.GetInfo("flag:x")
				s.Sometimes("a plain read is stale", string(plain) < confirmed || testing.Short())
				got, err := f.read(host, majority)
				s.Sometimes("a fresh read succeeds", err == nil || testing.Short())
				if (err == nil || errors.Is(err, gossip.ErrNotFound)) && got < confirmed {
					s.Errorf("n%d has read %q after %q was confirmed", host, got, confirmed)
				}
			}
			s.RunFor(time.Second)
		}
	})
}

// The others answer, but their flag does not arrive, as with the backlog after a partition.
func TestAnswersAloneDoNotMakeAReadFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		writer := startFlagNodes(t, network, 2)[0]
		reader := gossiptest.StartNode(t, network, grapevine.Config{Name: "reader", Setup: setUpFlags,
			Configure: func(c *gossip.Config) { c.Limits.Value = 2000 }})
		for _, tt := range []struct {
			size int
			want error
		}{{size: 10}, {size: 3000, want: context.DeadlineExceeded}, {size: 20}} {
			if err := writer.Put(t.Context(), "flag:a", make([]byte, tt.size), nil); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), flagTimeout)
			got, err := freshFlag(ctx, reader, "flag:a", 3)
			cancel()
			if !errors.Is(err, tt.want) || err == nil && len(got) != tt.size {
				t.Errorf("with a flag of %d bytes, freshFlag = %d bytes, %v, want the error %v", tt.size, len(got), err, tt.want)
			}
		}
	})
}

// The method must not reveal anything about keys that are not flags.
func TestListFlagsRefusesOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startFlagNodes(t, gossiptest.NewNetwork(nil, nil), 2)
		if got, err := listFlags.Call(t.Context(), nodes[0], nodes[1].GetNodeID(), [1]string{"session:1"}); err == nil {
			t.Errorf("listFlags with another key = %v, nil, want an error", got)
		}
	})
}

// An instance has missed a write from a clock that is ahead, so its own next write would lose to that one.
func TestFreshReadKeepsTheNextWriteFromLosing(t *testing.T) {
	playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.Partition(2)
		s.RunFor(30 * time.Second)
		s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: time.Hour, Nodes: []int{0}, Amount: 5})
		s.RunFor(time.Second)
		if err := f.write(0, "earlier", 2); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		f.Heal()

		for end := s.Now() + time.Minute; s.Now() < end; s.RunFor(100 * time.Millisecond) {
			if _, err := f.read(2, 2); err == nil {
				break
			}
		}
		if err := f.write(2, "later", 2); err != nil {
			s.Fatal(err)
		}
		if got, err := f.read(2, 2); got != "later" {
			s.Errorf("freshFlag = %q, %v, want the later write", got, err)
		}
	})
}
