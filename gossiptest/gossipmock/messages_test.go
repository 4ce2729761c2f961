package gossipmock_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
)

var (
	_ calls.Client = (*gossipmock.MockCallClient)(nil)
	_ calls.Server = (*gossipmock.MockCallServer)(nil)
)

func TestMockQuerier(t *testing.T) {
	node := gossipmock.NewMockQuerier(gossipmock.NewController(t))
	node.EXPECT().Members().Return([]members.Member{{NodeID: 1}, {NodeID: 2}})
	node.EXPECT().Call(gomock.Any(), gossip.NodeID(1), "has", []byte(`"k"`)).Return([]byte("true"), nil)
	node.EXPECT().Call(gomock.Any(), gossip.NodeID(2), "has", []byte(`"k"`)).Return(nil, calls.ErrBusy)

	q := calls.NewMethod("has", gossip.JSON[string](), gossip.JSON[bool](), nil).Query(t.Context(), node, "k", nil)
	var holders []gossip.NodeID
	for m, found := range q.Answers() {
		if found {
			holders = append(holders, m.NodeID)
		}
	}
	if err := q.Wait(); !slices.Equal(holders, []gossip.NodeID{1}) || !errors.Is(err, calls.ErrBusy) {
		t.Errorf("the query found %v, with the error %v, want node 1 and ErrBusy", holders, err)
	}
}

func TestMockOfLargeMethod(t *testing.T) {
	const limit = 4 << 20
	method := calls.NewMethod("copy", gossip.Bytes(), gossip.Bytes(), &calls.Options{MaxSize: limit})
	client, largest := gossipmock.NewMockCallClient(gossipmock.NewController(t)), make([]byte, limit)
	client.EXPECT().Call(t.Context(), gossip.NodeID(1), "copy", gomock.Len(limit)).Return(largest, nil)
	client.EXPECT().Call(t.Context(), gossip.NodeID(2), "copy", gomock.Len(0)).Return(make([]byte, limit+1), nil)

	if got, err := method.Call(t.Context(), client, 1, largest); len(got) != limit {
		t.Errorf("Call returns %d bytes and the error %v, want %d bytes", len(got), err, limit)
	}
	if _, err := method.Call(t.Context(), client, 2, nil); !errors.Is(err, gossip.ErrTooLarge) {
		t.Errorf("Call with an oversized response = %v, want ErrTooLarge", err)
	}
}

func TestMockEvents(t *testing.T) {
	ctrl := gossipmock.NewController(t)
	publisher, subscriber := gossipmock.NewMockPublisher(ctrl), gossipmock.NewMockSubscriber(ctrl)
	publisher.EXPECT().Publish(gomock.Any(), "sizes", []byte("7"), gomock.Any()).Return(gossip.ErrLimit)
	subscriber.EXPECT().Subscribe(gomock.Any(), "sizes", nil).Return(slices.Values([]events.Event[[]byte]{
		events.MakeEvent(2, []byte("8")), events.MakeGap[[]byte](events.Gap{Sender: 2, Count: 3}),
	}), nil)

	sizes := events.NewTopic("sizes", gossip.JSON[int](), nil)
	if err := sizes.Publish(t.Context(), publisher, 7); !errors.Is(err, gossip.ErrLimit) {
		t.Errorf("Publish = %v, want ErrLimit", err)
	}
	seq, err := sizes.Subscribe(t.Context(), subscriber, nil)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Collect(seq)
	if len(got) != 2 {
		t.Fatalf("got %d events, want 2", len(got))
	}
	if v, err := got[0].Value(); v != 8 || err != nil {
		t.Errorf("first event = %v, %v, want 8", v, err)
	}
	gap := new(events.Gap)
	if _, err := got[1].Value(); !errors.As(err, &gap) || gap.Count != 3 {
		t.Errorf("second event has the error %v, want a gap of 3", err)
	}
}
