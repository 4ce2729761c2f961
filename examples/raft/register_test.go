package raft_test

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/hashicorp/raft"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestRead checks that reads are linearizable during random server and network faults.
func TestRead(t *testing.T) {
	seeds := 10
	if testing.Short() {
		seeds = 1
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		writeAndRead(s, (*server).read)
	})
}

// TestStaleRead checks that the same workload catches a common mistake: serving reads from the leader's local
// state. A newly elected leader may not have applied the latest writes yet.
func TestStaleRead(t *testing.T) {
	if testing.Short() {
		t.Skip("searches up to 100 seeds for a failure")
	}
	fails(t, 100, "contradict", func(s *gossiptest.Sim) {
		writeAndRead(s, func(leader *server) (any, error) {
			if leader.State() != raft.Leader {
				return "", raft.ErrNotLeader
			}
			return leader.register.get(), nil
		})
	})
}

// read returns the current value. It goes through the raft log, which guarantees that the value is not stale.
func (s *server) read() (any, error) {
	f := s.Apply(nil, 0)
	if err := f.Error(); err != nil {
		return nil, err
	}
	return f.Response(), nil
}

type write string

func (w write) String() string { return "writes " + string(w) }

type read struct{}

func (read) String() string { return "reads" }

// writeAndRead runs four clients that write and read during random faults, and checks that the results are
// linearizable. The clients read by calling readAt on the leader.
func writeAndRead(s *gossiptest.Sim, readAt func(leader *server) (any, error)) {
	c := newCluster(s, 3)
	s.Network(gossiptest.NetworkModel{Latency: 50 * time.Millisecond})
	s.Chaos(fault.Chaos{From: 5 * time.Second, Within: 40 * time.Second, Count: 16})
	h := gossiptest.NewHistory(s)
	var waiting [4]sync.Mutex // A client's mutex is held while it has a request in flight.
	for i := range 800 {
		client, input, ask := i%4, any(read{}), readAt
		value := fmt.Sprint(i)
		if client%2 == 0 { // Even clients write, and odd clients read.
			input = write(value)
			ask = func(leader *server) (any, error) { return nil, leader.Apply([]byte(value), 0).Error() }
		}
		s.At(5*time.Second+time.Duration(i)*50*time.Millisecond, func() {
			h.Do(client, input, func() (any, error) {
				if !waiting[client].TryLock() {
					return nil, errors.New("the client already has a request in flight")
				}
				defer waiting[client].Unlock()
				return c.Ask(leader(c), ask)
			})
		})
	}
	s.RunFor(50 * time.Second)
	h.Check(linearizable)
}

// linearizable reports whether a single fault-free server could have produced the results of the operations.
func linearizable(operations []gossiptest.Operation) bool {
	seen := make(map[any]time.Duration) // Maps each value to the time at which a read returned it.
	for _, o := range operations {
		seen[o.Output] = o.Return
	}
	var list []porcupine.Operation
	for _, o := range operations {
		// An operation that never returned matters only if it is a write whose value was read.
		if o.Return == math.MaxInt64 {
			w, ok := o.Input.(write)
			if o.Return = seen[string(w)]; !ok || o.Return == 0 {
				continue
			}
		}
		list = append(list, porcupine.Operation{
			ClientId: o.Client, Input: o.Input, Output: o.Output,
			Call: int64(o.Call), Return: int64(o.Return),
		})
	}
	return porcupine.CheckOperations(model, list)
}

// model is the sequential specification of a register.
var model = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (ok bool, next any) {
		if w, ok := input.(write); ok {
			return true, string(w)
		}
		return output == nil || output == state, state
	},
}
