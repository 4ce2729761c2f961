package linearizability_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/linearizability"
)

type (
	write string
	read  struct{}
)

func (w write) String() string { return "write " + string(w) }
func (read) String() string    { return "read" }

// register is the sequential specification of a register.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (ok bool, next any) {
		if w, ok := input.(write); ok {
			return true, string(w)
		}
		return output == state, state
	},
}

// TestFindsStaleRead uses a gossip key as a register. Reads at the writer are linearizable. Reads at another node
// are not, because gossip is only eventually consistent.
func TestFindsStaleRead(t *testing.T) {
	readingAt := func(reader int) func(*gossiptest.Sim) {
		return func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
				g, err := gossip.New(h.Config())
				if err != nil {
					s.Fatal(err)
				}
				return g
			})
			h := gossiptest.NewHistory(s)
			for i, value := range []write{"a", "b"} {
				s.At(time.Duration(i+1)*time.Second, func() {
					h.Do(0, value, func() (any, error) { return nil, c.App(0).AddInfo("key", []byte(value), 0) })
					h.Do(1, read{}, func() (string, error) {
						value, _ := c.App(reader).GetInfo("key") // a missing key reads as ""
						return string(value), nil
					})
				})
			}
			s.RunFor(3 * time.Second)
			h.Check(linearizability.Checker(register, nil))
		}
	}
	gossiptest.RunSeeds(t, 3, readingAt(0))
	if report := gossiptest.Failure(t, 1, readingAt(1)); !strings.Contains(report, "contradict each other") {
		t.Errorf("reads at another node give the report %q, want a contradiction", report)
	}
}

func TestUnknownOutcomes(t *testing.T) {
	const never = math.MaxInt64
	op := func(input, output any, call, ret time.Duration) gossiptest.Operation {
		return gossiptest.Operation{Input: input, Output: output, Call: call, Return: ret}
	}
	type history = []gossiptest.Operation
	lost := op(write("a"), nil, 3, never)
	for _, tt := range []struct {
		name    string
		history history
		want    bool
	}{
		{"empty", nil, true},
		{"a write never takes effect", history{lost, op(read{}, "", 4, 5)}, true},
		{"a write takes effect late", history{lost, op(read{}, "", 4, 5), op(read{}, "a", 6, 7)}, true},
		{"a write is undone", history{lost, op(read{}, "a", 4, 5), op(read{}, "", 6, 7)}, false},
		{"a write takes effect before its call", history{op(read{}, "a", 1, 2), lost}, false},
		{"a read has no answer", history{op(read{}, nil, 1, never)}, true},
		{"a read answers nil", history{op(read{}, nil, 1, 2)}, false},
	} {
		for _, opts := range []*linearizability.Options{nil, {ReadOnly: func(input any) bool { return input == read{} }}} {
			if got := linearizability.Checker(register, opts)(tt.history); got != tt.want {
				t.Errorf("%s, with options %t: linearizable = %t, want %t", tt.name, opts != nil, got, tt.want)
			}
			model := linearizability.Model(register, opts)
			result, info := porcupine.CheckOperationsVerbose(model, linearizability.Operations(tt.history), 0)
			if (result == porcupine.Ok) != tt.want {
				t.Errorf("%s, with options %t: porcupine's result is %v, want linearizable = %t", tt.name, opts != nil, result, tt.want)
			}
			var page strings.Builder
			if err := porcupine.Visualize(model, info, &page); err != nil {
				t.Errorf("%s: Visualize: %v", tt.name, err)
			}
			if len(tt.history) > 1 && !strings.Contains(page.String(), `write a -\u003e unknown`) {
				t.Errorf("%s: the visualization does not show the write with an unknown outcome", tt.name)
			}
		}
	}
}

// TestPartition gives each client a register of its own.
func TestPartition(t *testing.T) {
	model := register
	model.Partition = func(all []porcupine.Operation) [][]porcupine.Operation {
		parts := make([][]porcupine.Operation, 2)
		for _, o := range all {
			parts[o.ClientId] = append(parts[o.ClientId], o)
		}
		return parts
	}
	for answer, want := range map[string]bool{"": true, "a": false} {
		if got := linearizability.Checker(model, nil)([]gossiptest.Operation{
			{Client: 0, Input: write("a"), Call: 1, Return: 2},
			{Client: 1, Input: read{}, Output: answer, Call: 3, Return: 4},
		}); got != want {
			t.Errorf("if the other register reads %q, linearizable = %t, want %t", answer, got, want)
		}
	}
}

// In a test, pass the checker to History.Check instead of calling it.
func ExampleChecker() {
	linearizable := linearizability.Checker(register, nil)
	fmt.Println(linearizable([]gossiptest.Operation{
		{Client: 0, Input: write("a"), Call: 1, Return: 2},
		{Client: 1, Input: read{}, Output: "", Call: 3, Return: 4}, // a stale read
	}))
	// Output: false
}
