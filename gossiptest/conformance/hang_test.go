package conformance_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// runNamed runs the transport case with the given name in a bubble.
func runNamed(t *testing.T, name string, h conformance.TransportHarness) error {
	for _, c := range conformance.TransportCases(h) {
		if c.Name == name {
			return inBubble(t, func(t *testing.T) error { return c.Run(t, h) })
		}
	}
	t.Fatalf("no case is named %s", name)
	return nil
}

// slowStore returns a store that takes ten seconds to read.
func slowStore(*testing.T, string) storage.Store {
	base := new(storage.Memory)
	return &gossipfake.Store{Base: base, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		<-time.After(10 * time.Second)
		return base.Get(ctx, key)
	}}
}

// TestSlowIsNotHung checks that a slow plugin passes if it has the time, and is otherwise not said to hang.
func TestSlowIsNotHung(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, timeout time.Duration) error{
		"transport": func(t *testing.T, timeout time.Duration) error {
			h := broken{link: func(_ *baseNet, l *baseLink) transport.Link {
				return brokenLink{Link: l, send: func(frame []byte) error {
					<-time.After(5 * time.Second)
					return l.Send(frame)
				}}
			}}.harness()
			h.Timeout = timeout
			return conformance.TransportCases(h)[0].Run(t, h)
		},
		"resolver": func(t *testing.T, timeout time.Duration) error {
			h := baseResolvers(func(d *directory, _ <-chan struct{}) resolver.Func {
				return func(ctx context.Context) ([]transport.Addr, error) {
					<-time.After(5 * time.Second)
					return d.answer(ctx)
				}
			})
			h.Timeout = timeout
			return conformance.ResolverCases(h)[2].Run(t, h)
		},
		"store": func(t *testing.T, timeout time.Duration) error {
			h := conformance.StoreHarness{Timeout: timeout,
				Open: slowStore}
			return conformance.StoreCases(h)[2].Run(t, h)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if err := inBubble(t, func(t *testing.T) error { return run(t, time.Hour) }); err != nil {
				t.Errorf("with an hour: %v, want no error", err)
			}
			err := inBubble(t, func(t *testing.T) error { return run(t, 27*time.Second) })
			if text := fmt.Sprint(err); !strings.Contains(text, "too slow") || !strings.Contains(text, "\nrule: ") ||
				strings.Contains(text, "hangs") || strings.Contains(text, "goroutine") {
				t.Errorf("with 27s: %v, want a report of a slow case, with the rule and without stacks", err)
			}
		})
	}
}

// TestHangShowsOnlyRelevantStacks hangs 50 calls at one place, beside a hundred idle workers of the plugin.
func TestHangShowsOnlyRelevantStacks(t *testing.T) {
	h := broken{link: func(n *baseNet, l *baseLink) transport.Link {
		go idleWorker(n.over)
		return brokenLink{Link: l, send: func([]byte) error {
			<-n.over
			return transport.ErrClosed
		}}
	}}.harness()
	t.Setenv("GOTRACEBACK", "")
	text := fmt.Sprint(runNamed(t, "many-links", h))
	if !strings.Contains(text, "50 goroutines [chan receive") || !strings.Contains(text, "brokenLink.Send\n") ||
		strings.Contains(text, "idleWorker") || strings.Count(text, "\n") > 50 {
		t.Errorf("the report is not a short one that shows the calls of Send and no idle workers:\n%s", text)
	}
	t.Setenv("GOTRACEBACK", "all")
	if text := fmt.Sprint(runNamed(t, "many-links", h)); !strings.Contains(text, "idleWorker") {
		t.Errorf("with GOTRACEBACK=all, the report omits the idle workers:\n%.2000s", text)
	}
}

func idleWorker(over <-chan struct{}) { <-over }
