package gossipmock_test

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
)

var (
	_ gossip.Reader   = (*gossipmock.MockReader)(nil)
	_ gossip.Writer   = (*gossipmock.MockWriter)(nil)
	_ gossip.Watcher  = (*gossipmock.MockInfoWatcher)(nil)
	_ gossip.Replica  = (*gossipmock.MockReplica)(nil)
	_ members.Lister  = (*gossipmock.MockMemberLister)(nil)
	_ members.Watcher = (*gossipmock.MockMemberWatcher)(nil)
)

func TestTypedKeyOnMock(t *testing.T) {
	ctx, node := t.Context(), gossipmock.NewMockReplica(gossipmock.NewController(t))
	load := gossip.NewKey("load", gossip.JSON[int](), &gossip.KeyOptions{TTL: time.Minute, MaxSize: 2, Ephemeral: true})
	refused := errors.New("refused")

	opts := &gossip.WriteOptions{Replicas: 1}
	node.EXPECT().Put(ctx, "load:a", []byte("7"), &gossip.WriteOptions{TTL: time.Minute, Ephemeral: true, Replicas: 1}).Return(refused)
	if err := load.For("a").Put(ctx, node, 7, opts); err != refused || opts.TTL != 0 {
		t.Errorf("Put() = %v and left opts %+v, want the mock's error and unchanged opts", err, opts)
	}
	if err := load.Put(ctx, node, 100, nil); !errors.Is(err, gossip.ErrTooLarge) {
		t.Errorf("Put(100) = %v, want ErrTooLarge", err)
	}
	node.EXPECT().Delete(ctx, "load", opts).Return(refused)
	if err := load.Remove(ctx, node, opts); err != refused {
		t.Errorf("Remove() = %v, want the mock's error", err)
	}

	node.EXPECT().GetInfo("load").Return([]byte("8"), nil)
	if v, err := load.Read(node); v != 8 || err != nil {
		t.Errorf("Read() = %v, %v, want 8", v, err)
	}
	node.EXPECT().GetInfo("load").Return([]byte("x"), nil)
	if _, err := load.Read(node); !errors.As(err, new(*gossip.DecodeError)) {
		t.Errorf("Read() = %v, want a DecodeError", err)
	}
	nine := gossip.Info{Value: []byte("9")}
	node.EXPECT().Infos("load:").Return(maps.All(map[string]gossip.Info{"load:b": nine}))
	if got := maps.Collect(load.ReadFamily(node)); len(got) != 1 || got["b"].Value != 9 {
		t.Errorf("ReadFamily() = %v, want b=9", got)
	}

	node.EXPECT().Watch(ctx, "load:", &gossip.WatchOptions{Prefix: true}).
		Return(slices.Values([]gossip.Event{{Kind: gossip.Added, Key: "load:b", Info: nine}}), nil)
	events, err := load.FollowFamily(ctx, node, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(events); len(got) != 1 || got[0].Suffix != "b" || got[0].Value != 9 {
		t.Errorf("FollowFamily() = %v, want b=9", got)
	}
}
