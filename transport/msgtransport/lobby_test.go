package msgtransport_test

// This file plays the other nodes of the lobby by hand, as DESIGN.md specifies them. Package discoverytest has the tests of clusters.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

const (
	lobby     = "_any_"
	hidden    = 2
	listening = 4
)

// sent is a message with the inbox to which it was published.
type sent struct {
	inbox string
	packet
}

// record returns a function that returns the messages since its last call, except the pings of a transport to itself.
func record(b *bus) func() []sent {
	var all []sent
	b.change(func() {
		b.watch = func(inbox string, message []byte) {
			if p := parse(slices.Clone(message)); p.kind != kindPing || inbox == lobby {
				all = append(all, sent{inbox, p})
			}
		}
	})
	return func() (taken []sent) {
		b.change(func() { taken, all = all, nil })
		return taken
	}
}

// dialAny dials "*", and returns the name of the node that it has reached.
func dialAny(t *testing.T, tr transport.Transport) string {
	t.Helper()
	l, err := tr.Dial(t.Context(), addr("*"))
	check(t, err)
	defer l.Close()
	return l.Peer().Addr.String()
}

func TestLobbyMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		a, take := b.listen(t, "a"), record(b)
		if got := dialAny(t, a); got != "a" {
			t.Errorf("the only node has found %q, want itself", got)
		}
		first := take()
		run := first[0].fromRun
		options := cmp.Options{cmp.AllowUnexported(sent{}, packet{}), cmpopts.EquateEmpty()}
		if diff := cmp.Diff([]sent{{lobby, packet{kind: kindPing, flags: urgent, fromRun: run, name: "a"}}},
			slices.CompactFunc(first, func(x, y sent) bool { return cmp.Equal(x, y, options) }), options); diff != "" {
			t.Errorf("the messages of a dial that finds nobody (-want +got):\n%s", diff)
		}

		for _, step := range []struct {
			name string
			in   sent
			want []sent
		}{
			{"hidden call", sent{lobby, packet{kind: kindPing, flags: urgent | hidden, fromRun: 5, name: "edge"}}, []sent{
				{"edge", packet{kind: kindReset, flags: listening, toRun: 5, fromRun: run, name: "a"}},
			}},
			{"beacon", sent{lobby, packet{kind: kindPing, fromRun: 7, name: "b"}}, nil},
			{"call", sent{lobby, packet{kind: kindPing, flags: urgent, fromRun: 8, name: "c"}}, []sent{
				{"c", packet{kind: kindReset, flags: listening, toRun: 8, fromRun: run, name: "a"}},
				{"b", packet{kind: kindAck, toRun: 7, fromRun: 8, name: "c"}},
			}},
			{"check", sent{"a", packet{kind: kindAck, toRun: run, fromRun: 9, name: "d"}}, []sent{
				{"d", packet{kind: kindReset, toRun: 9, fromRun: run, name: "a"}},
			}},
			{"check for another run", sent{"a", packet{kind: kindAck, toRun: run + 1, fromRun: 9, name: "d"}}, nil},
			{"open in the lobby", sent{lobby, packet{kind: kindOpen, fromRun: 9, fromSerial: 1, name: "d"}}, nil},
		} {
			b.inject(step.in.inbox, step.in.bytes())
			time.Sleep(10 * time.Millisecond)
			if diff := cmp.Diff(step.want, take()[1:], options); diff != "" {
				t.Errorf("the response to a %s (-want +got):\n%s", step.name, diff)
			}
		}

		// Those nodes never answer, so their beacons are not enough.
		if got := dialAny(t, a); got != "a" {
			t.Errorf("the dial has found %q, want the node itself", got)
		}
	})
}

// A node that has stopped responding since it answered, or whose links never work, must not be chosen again and again.
func TestDialOfAnyNodeVaries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		dialAny(t, b.listen(t, "listener"))
		dialAny(t, b.listen(t, "other"))
		joiner := b.listen(t, "joiner")
		if got := []string{dialAny(t, joiner), dialAny(t, joiner), dialAny(t, joiner)}; !slices.Equal(got, []string{"listener", "other", "listener"}) {
			t.Errorf("three dials have found %q, want the two nodes in turn", got)
		}

		b.setFaults(faults{latency: time.Millisecond, drop: func(inbox string, p packet) bool { return inbox == "other" && p.kind == kindOpen }})
		if got := dialAny(t, joiner); got != "listener" {
			t.Errorf("the dial has found %q, want the node that accepts streams", got)
		}
	})
}

func TestLobbyLimitsResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		dialAny(t, b.listen(t, "a"))
		take := record(b)
		const seconds = 10
		for i := range seconds * 2000 {
			b.inject(lobby, packet{kind: kindPing, flags: urgent, fromRun: uint64(i + 1), name: fmt.Sprint("ghost-", i)}.bytes())
			time.Sleep(time.Second / 2000)
		}
		responses := len(slices.DeleteFunc(take(), func(s sent) bool { return s.inbox == lobby }))
		if limit := 200 + 100 + 20*seconds + 1; responses < limit*9/10 || responses > limit {
			t.Errorf("the listener has sent %d responses, want almost %d", responses, limit)
		}
	})
}

func TestDialOfAnyNodeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		tr := b.listen(t, "a")
		for _, name := range []string{"**", "*shop", "a*"} {
			_, err := tr.Dial(t.Context(), addr(name))
			wantText(t, "the error", err, "write each seed separately", "bus:*")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := tr.Dial(ctx, addr("*")); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Dial = %v, want the error of the context", err)
		}
		time.AfterFunc(time.Second, func() { tr.Close() })
		if _, err := tr.Dial(t.Context(), addr("*")); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Dial = %v, want ErrClosed", err)
		}
		time.Sleep(time.Second)
		b.each("", func(c *client) { t.Errorf("the connection for %s is still open", c.inbox) })
	})
}

// An adapter may fail in any way for the lobby alone. The usual connection must not suffer, and the lobby must recover.
func TestLobbyConnectionFails(t *testing.T) {
	for want, connect := range map[string]func(context.Context) (msgtransport.Conn, error){
		"too many connections": func(context.Context) (msgtransport.Conn, error) { return nil, errors.New("too many connections") },
		"must not panic":       func(context.Context) (msgtransport.Conn, error) { panic("no such inbox") },
		"neither":              func(context.Context) (msgtransport.Conn, error) { return nil, nil },
		"no response":          func(ctx context.Context) (msgtransport.Conn, error) { <-ctx.Done(); return nil, ctx.Err() },
	} {
		bubble(t, want, func(t *testing.T) {
			b, faultEnd := newBus(1, faults{latency: time.Millisecond}), time.Now().Add(time.Minute)
			broker := msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
				if inbox == lobby && time.Now().Before(faultEnd) {
					return connect(ctx)
				}
				return b.connect(ctx, inbox, deliver)
			}}
			tr := listen(t, "a", broker, nil)
			var err error
			for time.Until(faultEnd) > 5*time.Second {
				_, err = tr.Dial(t.Context(), addr("*"))
			}
			wantText(t, "the error", err, "cannot listen", lobby, want)
			if got := b.take().connects; got > 2 {
				t.Errorf("the transport has connected %d times, want once for each inbox", got)
			}
			time.Sleep(time.Minute)
			dialAny(t, tr)
		})
	}
}
