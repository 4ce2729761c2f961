package persist_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

func TestFailedReadFailsLoad(t *testing.T) {
	for _, tt := range []struct {
		keys string // a pattern for the keys that cannot be read
		err  error
	}{
		{`incarnation`, errBroken},
		{`node`, errBroken},
		{`infos(\.copy)?$`, errBroken},
		{`\.log\.`, errBroken},
		{`.`, storage.ErrDamaged},
	} {
		withHost(t, func(h *host) {
			h.cfg.KeepNodeID = true
			h.seed("k=1")
			h.getErr = func(key string) error {
				if regexp.MustCompile(tt.keys).MatchString(key) {
					return tt.err
				}
				return nil
			}
			_, err := h.load()
			if !errors.Is(err, tt.err) || errors.Is(err, storage.ErrDamaged) && tt.err != storage.ErrDamaged {
				t.Errorf("Load with unreadable keys %q = %v, want %v", tt.keys, err, tt.err)
			}
			h.wantStored("k=1")
		})
	}
}

func TestLoadReturnsIdentity(t *testing.T) {
	for keeps, want := range map[bool]int{false: 0, true: self} {
		withHost(t, func(h *host) {
			h.cfg.KeepNodeID = keeps
			h.seed()
			h.values["gossip.incarnation"] = []byte("3")
			h.values["gossip.node"] = []byte("7")
			last, err := h.load()
			if err != nil {
				t.Fatal(err)
			}
			h.want("Incarnation", last.Incarnation, 3)
			h.want("NodeID", last.NodeID, want)
			h.want("HadInfos", last.HadInfos, true)
			h.want("CheckCluster(test)", h.Entries.CheckCluster("test"), nil)
			h.want("another cluster is refused", errors.Is(h.Entries.CheckCluster("other"), infodb.ErrOtherStore), true)
		})
	}
}

func TestOnlyRestartedNodeWaitsForItsPeers(t *testing.T) {
	for _, isRestart := range []bool{false, true} {
		withHost(t, func(h *host) {
			h.cfg.SeedsChanged = func() {}
			if isRestart {
				h.values["gossip.incarnation"] = []byte("3")
			}
			h.start()
			_, _, isPartial := h.Peers.Previous(false)
			h.want("the node waits", isPartial, isRestart)
			h.pass(time.Minute)
		})
	}
}

func TestEntriesThatAreRestored(t *testing.T) {
	withHost(t, func(h *host) {
		h.seed("former=1", "k1=1", "k2 deleted", "k3 expired", ownBan+"=1", "sentinel=1", "node:7=a", "node:8=a", "node:9 deleted")
		recs := h.start()
		h.want("restored", describe(recs), "former=1, k1=1, k2 deleted, k3 expired")
		for _, rec := range recs {
			h.want(rec.Key()+" has no writer", rec.IsStored() && rec.From == core.FromBase, true)
		}
		for _, key := range []string{"sentinel", "node:7", "node:8", "node:9"} {
			h.want("IsMissing of "+key, h.Entries.IsMissing(key), key == "node:8")
		}
	})
}

// An announcement is never restored. If it has replaced a longer-lived value, an expired record keeps rejecting that value.
func TestRestoredAnnouncements(t *testing.T) {
	const mark, ttl = store.AnnouncedMark + 1, store.AnnouncedTTL
	for _, tt := range []struct {
		state       wire.State
		keep        int64
		want        string
		wantLogical int
	}{
		{state: wire.Live},
		{state: wire.Expired},
		{state: wire.Live, keep: 2 * ttl, want: "k expired", wantLogical: mark - 1},
		{state: wire.Expired, keep: 2 * ttl, want: "k expired", wantLogical: mark},
	} {
		withHost(t, func(h *host) {
			rec := h.record("k=")
			body := rec.Body()
			body.State, body.Stamp.Logical, body.TTL, body.Keep = tt.state, mark, ttl, tt.keep
			h.seedRecords(rec.WithBody(body))
			recs := h.start()
			h.want("restored", describe(recs), tt.want)
			for _, rec := range recs {
				h.want("logical time", rec.Stamp().Logical, tt.wantLogical)
			}
		})
	}
}

func TestProblemsAtStart(t *testing.T) {
	const loaded = "loaded persisted entries"
	downFor := func(d int64, record string) func(*host) {
		return func(h *host) {
			h.seed(record)
			h.skew.Add(d)
		}
	}
	for _, tt := range []struct {
		name             string
		before           func(*host)
		log              []string
		errors, rewrites int
	}{
		{name: "empty store", before: func(*host) {}},
		{name: "down for a year", before: downFor(365*24*3600e9, "k=1"), log: []string{loaded}},
		{name: "written before the clock was set", log: []string{loaded}, before: func(h *host) {
			h.skew.Store(1e9 - time.Now().UnixNano())
			h.seed("k=1")
			h.skew.Store(0)
		}},
		{name: "damaged chunk", log: []string{loaded, "skipped unreadable"}, errors: 1, rewrites: 1, before: func(h *host) {
			h.seed("k1=1")
			h.seed("k2=1")
			h.values[h.firstChunk()] = []byte("damaged")
		}},
		{name: "legacy chunk", log: []string{loaded}, rewrites: 1, before: func(h *host) {
			body := h.record("k=1").Body()
			header := fmt.Appendf(nil, "grapevine infos 1 %d\n", time.Now().UnixNano())
			h.values["gossip.infos.1"] = wire.AppendInfo(header, &body, 1, 0, 1)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withHost(t, func(h *host) {
				tt.before(h)
				h.start()
				h.pass(time.Minute)
				log := h.log.String()
				h.want("lines in "+log, strings.Count(log, "\n"), len(tt.log))
				for _, text := range tt.log {
					h.want("lines with "+text, strings.Count(log, text), 1)
				}
				h.want("Errors", h.cfg.Errors.Load(), tt.errors)
				h.want("rewrites", h.rewrites, tt.rewrites)
			})
		})
	}
}

func TestAwaitMissing(t *testing.T) {
	descriptor := func(key string, id uint64) string {
		value, err := (&gossippb.NodeDescriptor{NodeId: id}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		return key + "=" + string(value)
	}
	eight, nine := descriptor("node:8", 8), descriptor("node:9", 9)
	for _, tt := range []struct {
		name             string
		stored, rejoined []string
		want             string
		rewrites         int
	}{
		{name: "no members", want: "[] after 0s"},
		{name: "all rejoin", stored: []string{eight}, rejoined: []string{eight}, want: "[] after 30s"},
		{name: "one rejoins", stored: []string{eight, nine}, rejoined: []string{eight}, want: "[9] after 30s", rewrites: 1},
		{name: "invalid", stored: []string{"node:0=\xff", descriptor("node:9", 10)}, want: "[] after 30s"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withHost(t, func(h *host) {
				h.cfg.Timers.TombstoneTTL *= 100 // no checkpoint compacts the store
				h.seed(tt.stored...)
				h.start()
				var got string
				h.Entries.AwaitMissing(func(missing []*gossippb.NodeDescriptor) {
					var ids []uint64
					for _, d := range missing {
						ids = append(ids, d.GetNodeId())
					}
					got = fmt.Sprint(ids, " after ", time.Since(h.epoch))
				})
				h.change(tt.rejoined...)
				h.pass(3 * time.Hour)
				h.want("reported", got, tt.want)
				h.want("IsMissing", h.Entries.IsMissing("node:9"), tt.rewrites > 0)
				h.pass(time.Minute)
				h.want("IsMissing after three hours", h.Entries.IsMissing("node:9"), false)
				h.want("rewrites", h.rewrites, tt.rewrites)
				if tt.rewrites > 0 {
					h.wantStored(eight)
				}
			})
		})
	}
}
