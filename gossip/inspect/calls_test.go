package inspect_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
)

var (
	must   = nodetest.Must
	lookup = calls.NewMethod("<b>get</b>", gossip.JSON[string](), gossip.JSON[string](), nil)
)

// startService starts a node whose method lookup takes 5 ms, and fails for the request "bad".
func startService(t *testing.T, net *gossiptest.Network, name string, meta []byte) *grapevine.Node {
	t.Helper()
	n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Name: name, Meta: meta,
		Configure: nodetest.Seeder(t, nil),
		Transport: net.Listen(name), Resolvers: []resolver.Resolver{net.Resolver()},
		Setup: func(n *grapevine.Node) error {
			return lookup.Handle(n, func(ctx context.Context, _ calls.Caller, key string) (string, error) {
				select {
				case <-time.After(5 * time.Millisecond):
				case <-ctx.Done():
					return "", ctx.Err()
				}
				if key == "bad" {
					return "", errors.New("the <i>disk</i> is full")
				}
				return key, nil
			})
		}})
	must(t, err)
	t.Cleanup(func() { n.Close() })
	return n
}

// decode reads state.json into a value of type T.
func decode[T any](t *testing.T, h http.Handler) (v T) {
	t.Helper()
	must(t, json.Unmarshal([]byte(read(t, h, "/state.json")), &v))
	return v
}

// section returns the text of the page's section with the given ID, with single spaces in place of its tags.
func section(t *testing.T, h http.Handler, id string) string {
	t.Helper()
	_, text, _ := strings.Cut(read(t, h, "/"), `<section id="`+id+`"`)
	text, _, _ = strings.Cut(text, "</section>")
	text, _, _ = strings.Cut(text, "<details")
	return html.UnescapeString(strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString("<"+text, " ")), " "))
}

const noProblems = "Problems since this node was created None."

func TestFailingCallsAreAProblem(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := startService(t, net, "a", nil), startService(t, net, "b", nil)
		pass(10 * time.Second)
		call := func(good, bad int) {
			for i := range good + bad {
				key := "good"
				if i < bad {
					key = "bad"
				}
				if _, err := lookup.Call(t.Context(), a, b.GetNodeID(), key); (err != nil) != (i < bad) {
					t.Fatalf("call %d: %v", i, err)
				}
			}
		}
		polled := inspect.Handler(a.Gossip, private)
		call(200, 1)
		if got := section(t, polled, "counters"); got != noProblems {
			t.Errorf("after 1 failure in 201 calls, the page says %q", got)
		}
		pass(time.Minute) // the earlier successes must not hide what follows
		call(92, 8)
		for side, h := range map[string]http.Handler{"from": polled, "to": inspect.Handler(b.Gossip, private)} {
			headline := `Calls of "<b>get</b>" ` + side + " this node are failing: handler error."
			if v := decode[state](t, h).Verdict; v.Level != "warning" || v.Text != headline {
				t.Errorf("verdict = %+v, want the warning %q", v, headline)
			}
			for _, want := range []string{headline, "8 of 100 calls failed (8%)", "the <i>disk</i> is full"} {
				if got := section(t, h, "counters"); !strings.Contains(got, want) || strings.Contains(got, "None.") {
					t.Errorf("the problems are %q, want %q", got, want)
				}
			}
		}
		if got, want := section(t, polled, "calls"), "<b>get</b> made 301 9 8.0 ms 8.0 ms handler error (9)"; !strings.Contains(got, want) {
			t.Errorf("the calls are %q, want %q", got, want)
		}
		type counts struct{ Calls, Failed int }
		got := decode[struct {
			Calls []struct {
				Method        string
				Made, Handled counts
			}
		}](t, inspect.Handler(b.Gossip, private))
		if want := "{[{<b>get</b> {0 0} {301 9}}]}"; fmt.Sprint(got) != want {
			t.Errorf("the calls in state.json are %v, want %s", got, want)
		}
		hiding := inspect.Handler(a.Gossip, &inspect.Options{Private: true, HideValues: []string{"secret:"}})
		if text := read(t, hiding, "/") + read(t, hiding, "/state.json"); strings.Contains(text, "is full") {
			t.Error("the page shows the handler's error despite HideValues")
		}

		pass(45 * time.Second)
		if got, fresh := section(t, polled, "counters"), section(t, inspect.Handler(a.Gossip, private), "counters"); got != fresh || got == noProblems {
			t.Errorf("after 45 s, a polled page says %q and a new one %q, want the same problem", got, fresh)
		}
		pass(15 * time.Second)
		if got, v := section(t, polled, "counters"), decode[state](t, polled).Verdict; got != noProblems || v.Level != "ok" {
			t.Errorf("a minute after the last failure, the page says %q and %+v", got, v)
		}
	})
}

// TestDeployIsNotAProblem replaces members in each way, while a node calls them from a member list that is out of date,
// and leaves its queries after the first answer.
func TestDeployIsNotAProblem(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := startService(t, net, "a", nil)
		old := []*grapevine.Node{startService(t, net, "b", nil), startService(t, net, "c", nil), startService(t, net, "d", nil)}
		pass(10 * time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		var load sync.WaitGroup
		for _, n := range old {
			load.Go(func() {
				for ctx.Err() == nil {
					_, _ = lookup.Call(ctx, a, n.GetNodeID(), "k")
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		load.Go(func() {
			for ctx.Err() == nil {
				for range lookup.Query(ctx, a, "k", nil).Answers() {
					break
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
		pass(time.Second)
		must(t, old[0].Shutdown(t.Context()))
		e := startService(t, net, "e", nil)
		must(t, old[1].Close())
		must(t, old[2].Stop(t.Context()))
		pass(2 * time.Second)
		d := startService(t, net, "d", nil)
		pass(2 * time.Second)
		cancel()
		load.Wait()
		if failed := calls.For(a.Gossip).Stats().Failed; failed < 100 {
			t.Fatalf("only %d calls returned an error", failed)
		}
		for _, n := range []*grapevine.Node{a, d, e} {
			if got := section(t, inspect.Handler(n.Gossip, private), "counters"); got != noProblems {
				t.Errorf("%s says %q", n.Addr(), got)
			}
		}

		// A program that keeps calling a member long after it has left has a bug.
		pass(time.Minute)
		_, _ = lookup.Call(t.Context(), a, old[0].GetNodeID(), "k")
		if got := section(t, inspect.Handler(a.Gossip, private), "counters"); !strings.Contains(got, "unknown member") {
			t.Errorf("after a call to a member that left a minute ago, the page says %q", got)
		}
	})
}

// TestPageDoesNotAttachExtensions checks that a node that uses neither calls nor events stays that way when its page is
// read. It would otherwise begin to accept call connections.
func TestPageDoesNotAttachExtensions(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		h := inspect.Handler(g, private)
		read(t, h, "/")
		read(t, h, "/state.json")
		if c := hook.Of(g).Callbacks(); c.Serve != nil || c.Notice != nil {
			t.Errorf("the node serves calls: %t, and events: %t; want neither", c.Serve != nil, c.Notice != nil)
		}
	})
}
