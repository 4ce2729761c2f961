package gossip_test

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestAddInfosUsesExpires(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		g, now, v := start(t, cfg), time.Now(), []byte("v")
		soon := now.Add(time.Minute)
		if err := g.AddInfos(t.Context(), maps.All(map[string]gossip.Info{
			"plain":     {Value: v, Expires: soon},
			"versioned": {Value: v, Expires: soon, Stamp: now.Add(-time.Hour)},
			"past":      {Value: v, Expires: now},
			"ttl":       {Value: v, Expires: soon, TTL: time.Hour},
			"read":      {Value: v, Expires: soon, NodeID: 1},
		})); err != nil {
			t.Fatal(err)
		}
		wantInfo(t, g, "past", "")
		pass(59 * time.Second)
		wantInfo(t, g, "plain", "v")
		wantInfo(t, g, "versioned", "v")
		pass(2 * time.Second)
		for key, val := range map[string]string{"plain": "", "versioned": "", "ttl": "v", "read": "v"} {
			wantInfo(t, g, key, val)
		}
		if n := warningsWith(log, "ignored Info.Expires"); n != 1 {
			t.Errorf("logged %d warnings, want 1", n)
		}
	})
}

func TestImportReportsEveryEntry(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, old, v := start(t, config(net, 1)), time.Now().Add(-time.Hour), []byte("v")
		mustAdd(t, g, "newer", "v")
		if err := g.Delete(t.Context(), "deleted", nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		got, err := g.Import(t.Context(), func(yield func(string, gossip.Info) bool) {
			for _, key := range []string{"new", "newer", "\xff", "deleted", "new"} {
				yield(key, gossip.Info{Value: v, Stamp: old})
			}
			yield("expired", gossip.Info{Value: v, Stamp: old, TTL: time.Second})
			yield("plain", gossip.Info{Value: v})
		})
		want := gossip.ImportResult{Written: 3, Lost: []string{"newer", "deleted"}, Expired: []string{"expired"}}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("Import = %+v, want %+v", got, want)
		}
		if bulk, ok := errors.AsType[*gossip.BulkError](err); !ok || !errors.Is(err, gossip.ErrBadKey) || bulk.Total != 7 || bulk.Count != 1 ||
			bulk.Refused[0].Key != "\xff" {
			t.Errorf("error = %#v, want a BulkError for the invalid key", err)
		}
	})
}

func TestBulkErrorIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		err := start(t, config(net, 1)).AddInfos(t.Context(), func(yield func(string, gossip.Info) bool) {
			for i := range 1500 {
				yield(fmt.Sprint(i), gossip.Info{TTL: -1})
			}
		})
		if bulk, ok := errors.AsType[*gossip.BulkError](err); !ok || bulk.Count != 1500 || len(bulk.Refused) != 1000 || bulk.Refused[999].Key != "999" {
			t.Errorf("AddInfos = %v, want 1,500 refusals, with the first 1,000 listed", err)
		}
	})
}

func TestVersionedPutIsReadableImmediately(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		if err := g.Put(t.Context(), "k", []byte("v"), &gossip.WriteOptions{Version: time.Now().Add(-time.Hour)}); err != nil {
			t.Fatal(err)
		}
		wantInfo(t, g, "k", "v")
	})
}

// Other calls wait behind the writes that a bulk operation has queued. A node that is not running takes none of them.
func TestAddInfosQueuesFewWrites(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const count = 3000
		g, taken := nodetest.New(t, config(net, 1)), 0
		done := make(chan error)
		go func() {
			done <- g.AddInfos(t.Context(), func(yield func(string, gossip.Info) bool) {
				for taken < count && yield(fmt.Sprint("key:", taken), gossip.Info{}) {
					taken++
				}
			})
		}()
		synctest.Wait()
		if taken > 1000 {
			t.Errorf("AddInfos has queued %d writes, want at most 1,000", taken)
		}
		defer g.Start(t.Context())()
		nodetest.Must(t, <-done)
		if got := len(maps.Collect(g.Infos("key:"))); got != count {
			t.Errorf("the node has %d entries, want %d", got, count)
		}
	})
}
