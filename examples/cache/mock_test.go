package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/mock/gomock"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
)

// A mockNode combines the mocks of everything that a cache uses.
type mockNode struct {
	*gossipmock.MockQuerier
	*gossipmock.MockCallServer
	*gossipmock.MockPublisher
	*gossipmock.MockSubscriber

	handler calls.Handler // the handler that the cache has registered
	events  chan events.Event[[]byte]
}

func (*mockNode) WaitReady(context.Context) error { return nil }

// newMocked returns a cache that has joined a mock. It must be called in a synctest bubble.
func newMocked(t *testing.T, load func(string) ([]byte, error)) (*cache, *mockNode) {
	ctrl := gossipmock.NewController(t)
	n := &mockNode{
		MockQuerier:    gossipmock.NewMockQuerier(ctrl),
		MockCallServer: gossipmock.NewMockCallServer(ctrl),
		MockPublisher:  gossipmock.NewMockPublisher(ctrl),
		MockSubscriber: gossipmock.NewMockSubscriber(ctrl),
		events:         make(chan events.Event[[]byte]),
	}
	t.Cleanup(func() { close(n.events) })
	var all iter.Seq[events.Event[[]byte]] = func(yield func(events.Event[[]byte]) bool) {
		for e := range n.events {
			if !yield(e) {
				return
			}
		}
	}
	gomock.InOrder(
		n.MockSubscriber.EXPECT().Subscribe(gomock.Any(), "cache.changed", gomock.Any()).Return(all, nil),
		n.MockCallServer.EXPECT().Handle("cache.read", gomock.Any(), gomock.Any()).
			Do(func(_ string, h calls.Handler, _ *calls.Options) { n.handler = h }),
	)
	c := &cache{load: load}
	if err := c.join(n); err != nil {
		t.Fatal(err)
	}
	return c, n
}

// deliver returns when the cache has handled e.
func (n *mockNode) deliver(e events.Event[[]byte]) {
	n.events <- e
	synctest.Wait()
}

// wantServed sends the cache a request from another member, and checks the response.
func (n *mockNode) wantServed(t *testing.T, key, want string) {
	t.Helper()
	var got []byte
	response, err := n.handler(t.Context(), calls.Caller{NodeID: 2}, []byte(key))
	if err = errors.Join(err, json.Unmarshal(response, &got)); string(got) != want || err != nil {
		t.Errorf("request for %q = %q, %v, want %q", key, got, err, want)
	}
}

// counting returns a source whose values tell how often it has been read.
func counting() func(string) ([]byte, error) {
	loads := 0
	return func(string) ([]byte, error) {
		loads++
		return fmt.Append(nil, "load ", loads), nil
	}
}

func TestGetFallsBack(t *testing.T) {
	type reply func(ctx context.Context, to gossip.NodeID, method string, request []byte) ([]byte, error)
	answer := func(_ context.Context, to gossip.NodeID, _ string, _ []byte) ([]byte, error) {
		return json.Marshal(fmt.Append(nil, "node ", uint64(to)))
	}
	refuse := func(context.Context, gossip.NodeID, string, []byte) ([]byte, error) { return nil, calls.ErrUnreachable }
	hang := func(ctx context.Context, _ gossip.NodeID, _ string, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	// The order of the owners of "user:7" is 1, 3, 4, 2.
	list, order := []members.Member{{NodeID: 1}, {NodeID: 2}, {NodeID: 3, Draining: true}, {NodeID: 4}}, []gossip.NodeID{1, 4}
	for _, tt := range []struct {
		name    string
		list    []members.Member
		replies []reply
		timeout time.Duration
		want    string
		wantErr error
	}{
		{name: "owner answers", list: list, replies: []reply{answer}, timeout: time.Hour, want: "node 1"},
		{name: "owner is down", list: list, replies: []reply{refuse, answer}, timeout: time.Hour, want: "node 4"},
		{name: "owner hangs", list: list, replies: []reply{hang, answer}, timeout: time.Hour, want: "node 4"},
		{name: "both fail", list: list, replies: []reply{hang, refuse}, timeout: time.Hour, want: "load 1"},
		{name: "all are draining", list: list[2:3], timeout: time.Hour, want: "load 1"},
		{name: "caller gives up", list: list, replies: []reply{hang}, timeout: time.Millisecond, wantErr: context.DeadlineExceeded},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, n := newMocked(t, counting())
				n.MockQuerier.EXPECT().Members().Return(tt.list)
				for i, reply := range tt.replies {
					n.MockQuerier.EXPECT().Call(gomock.Any(), order[i], "cache.read", []byte("user:7")).DoAndReturn(reply)
				}
				ctx, cancel := context.WithTimeout(t.Context(), tt.timeout)
				defer cancel()
				if got, err := c.get(ctx, "user:7"); string(got) != tt.want || !errors.Is(err, tt.wantErr) {
					t.Errorf("get() = %q, %v, want %q, %v", got, err, tt.want, tt.wantErr)
				}
			})
		})
	}
}

// TestInvalidation also checks that a member never forwards a request, because the mock expects no call.
func TestInvalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, n := newMocked(t, counting())
		n.wantServed(t, "a", "load 1")
		n.wantServed(t, "b", "load 2")
		n.deliver(events.MakeEvent(2, []byte("a")))
		n.wantServed(t, "a", "load 3")
		n.wantServed(t, "b", "load 2")
		n.deliver(events.MakeGap[[]byte](events.Gap{Sender: 2, Reason: events.SenderLost}))
		n.wantServed(t, "a", "load 4")
		n.wantServed(t, "b", "load 5")
		time.Sleep(time.Minute + time.Second)
		n.wantServed(t, "a", "load 6")
	})
}

func TestInvalidationOvertakesLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := newMocked(t, nil)
		c.load = func(key string) ([]byte, error) {
			n.deliver(events.MakeEvent(2, []byte(key)))
			return []byte("stale"), nil
		}
		n.wantServed(t, "a", "stale")
		c.load = counting()
		n.wantServed(t, "a", "load 1")
	})
}

func TestErrorIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := newMocked(t, func(string) ([]byte, error) { return nil, io.ErrUnexpectedEOF })
		if _, err := n.handler(t.Context(), calls.Caller{}, []byte("a")); !errors.Is(err, io.ErrUnexpectedEOF) || c.slots.Len() != 0 {
			t.Errorf("request = %v and leaves %d slots, want the source's error and none", err, c.slots.Len())
		}
	})
}

func TestFailedInvalidationIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := newMocked(t, nil)
		n.MockPublisher.EXPECT().Publish(gomock.Any(), "cache.changed", []byte("a"), gomock.Any()).Return(gossip.ErrLimit)
		w, metricsSource := httptest.NewRecorder(), gossiptest.StartNode(t, nil, grapevine.Config{})
		c.routes(metricsSource).ServeHTTP(w, httptest.NewRequest("DELETE", "/files/a", nil))
		if w.Code != http.StatusServiceUnavailable {
			t.Errorf("DELETE = %d %q, want status 503", w.Code, w.Body)
		}
	})
}
