package adoptiontest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// This file tests that no mistake and no fault of the database is silent (rules D1 and D2).

// withKeys sets keys that are named by letters. The simulated network ignores them, so only the database can refuse the pod.
func withKeys(names string) option {
	return func(p *pod) {
		p.cfg.Keys = nil
		for _, name := range names {
			p.cfg.Keys = append(p.cfg.Keys, []byte(strings.Repeat(string(name), 32)))
		}
	}
}

func allowPlaintext(p *pod) { p.cfg.AllowPlaintext = true }

func inCluster(name string) option { return func(p *pod) { p.cfg.Cluster = name } }

// wantRefusal checks that a start fails with ErrOtherStore and the given text, and changes nothing in the database.
func (d *deployment) wantRefusal(text string, options ...option) {
	d.Helper()
	before := d.db.Dump()
	_, err := d.tryStart(options...)
	d.wantError(err, gossip.ErrOtherStore, text)
	if !maps.Equal(d.db.Dump(), before) {
		d.Errorf("the refused pod has changed the database, which now has %q", d.keys(""))
	}
}

func TestInvalidSettings(t *testing.T) {
	for want, change := range map[string]func(*gossip.Config){
		"without a Store":             func(c *gossip.Config) { c.Store = nil },
		`with the KeepInfos "-"`:      func(c *gossip.Config) { c.KeepInfos = []string{"-"} },
		"requires a ClusterID":        func(c *gossip.Config) { c.ClusterID = "" },
		"combined with KeepNodeID":    func(c *gossip.Config) { c.KeepNodeID = true },
		"requires a Name or a NodeID": func(c *gossip.Config) { c.Name = "" },
	} {
		transport := gossiptest.NewNetwork(nil, nil).Listen("a")
		cfg := gossip.Config{ClusterID: "shop", Name: "a", Transport: transport, Store: new(storage.Memory), SharedStore: true}
		change(&cfg)
		if _, err := gossip.New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New() = %v, want an error that says %q", err, want)
		}
		transport.Close()
	}
	_, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "shop", Listen: "127.0.0.1:0", Dir: t.TempDir(), SharedStore: true})
	if want := "SharedStore requires Store"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Start() = %v, want an error that says %q", err, want)
	}
}

// TestFormat pins the keys and the claim, which later releases must read. Release 14 refuses the claim because of its key and its version.
func TestFormat(t *testing.T) {
	run(t, func(d *deployment) {
		d.start(withID(7), withKeys("a"), allowPlaintext).set("kept", "1", stored)
		const want = `{"version":3,"cluster":"shop","keys":["f458cfa8efe24a490871872379b4bba4","none"]}`
		if got := d.db.Dump()[claimKey]; got != want {
			d.Errorf("the claim is %s, want %s", got, want)
		}
		var kinds []string
		for _, key := range d.keys("") {
			parts := strings.Split(key, ".")
			kinds = append(kinds, strings.Join(parts[:min(len(parts), 4)], "."))
		}
		if got, want := slices.Compact(kinds), []string{"gossip.by.7.infos", "gossip.by.7.log", "gossip.by.7.self", claimKey}; !slices.Equal(got, want) {
			d.Errorf("the keys begin with %q, want %q", got, want)
		}
	})
}

func TestOtherNodesAreRefused(t *testing.T) {
	run(t, func(d *deployment) {
		d.start(withKeys("a")).set("kept", "1", stored)
		d.crashAll()
		d.wantRefusal(`cluster "shop" share it, but this node is in cluster "staging"; start with that name`, withKeys("a"), inCluster("staging"))
		d.wantRefusal("have other keys; give this node one of their keys", withKeys("b"))
		d.wantRefusal("have other keys")
		d.wantRefusal("set SharedStore on this node too", withKeys("a"), unshared)

		claim := d.db.Dump()[claimKey]
		d.edit(func(rows map[string]string) { rows[claimKey] = `{"version":4}` })
		d.wantRefusal("format 4, but this release reads format 3", withKeys("a"))
		d.edit(func(rows map[string]string) { rows[claimKey] = claim[:20] })
		_, err := d.tryStart(withKeys("a"))
		d.wantError(err, storage.ErrDamaged, claimKey, "delete that key")

		// The operator follows the advice, which admits other keys, but no other cluster.
		d.edit(func(rows map[string]string) { delete(rows, claimKey) })
		d.wantRefusal(`cluster "shop" share it`, withKeys("b"), inCluster("staging"))
		d.start(withKeys("b")).want("kept", "1")
	})
}

func TestNodeWithoutTheSettingAndNoClaim(t *testing.T) {
	run(t, func(d *deployment) {
		d.start().set("kept", "1", stored)
		d.crashAll()
		d.edit(func(rows map[string]string) { delete(rows, claimKey) })
		_, err := d.tryStart(unshared)
		d.wantError(err, gossip.ErrOtherStore, "set SharedStore on this node too")
		d.wantRefusal(`delete "gossip.infos"`)
		d.edit(func(rows map[string]string) { delete(rows, claimKey) })
		d.start().want("kept", "1")
	})
}

// A store of a single node, which has the format of release 14, stays as it is. The way to the setting is a rolling update to an empty one.
func TestMoveFromAStoreForEachPod(t *testing.T) {
	run(t, func(d *deployment) {
		d.start(unshared, named("old")).history()
		d.crashAll()
		d.wantRefusal("give the nodes with SharedStore an empty store")
		_, err := d.tryStart(unshared, named("other"))
		d.wantError(err, gossip.ErrOtherStore, "give each node its own store, or set SharedStore")

		old := d.db.Dump()
		d.edit(func(rows map[string]string) { delete(rows, claimKey) })
		d.wantRefusal("a node without SharedStore has used it")
		d.db.Restore(old)

		d.start(unshared, named("old"))
		d.db = new(gossiptest.Database)
		d.rollOut(2 * time.Second)
		wantHistory(d.restart())
	})
}

// Each step of a rotation, and of turning encryption on and off, is a rolling update. A pod of the previous step may restart during it.
func TestRotationOfKeys(t *testing.T) {
	run(t, func(d *deployment) {
		steps := [][]option{
			{}, {withKeys("a"), allowPlaintext}, {withKeys("a")}, {withKeys("ab")}, {withKeys("ba")}, {withKeys("b")},
			{withKeys("b"), allowPlaintext}, {},
		}
		d.startN(2)[0].history()
		for i, step := range steps[1:] {
			d.start(step...)
			d.stop(d.running[0], d.start(steps[i]...))
			d.start(step...)
			d.stop(d.running[0])
			d.RunFor(20 * time.Second)
			if i == 4 {
				_, err := d.tryStart(withKeys("a"))
				d.wantError(err, gossip.ErrOtherStore, "other keys")
			}
		}
		d.until(3*settle, "the orphans are gone", func() bool { return d.stores() == 2 })
		if text := d.log(); strings.Contains(text, "take over") {
			d.Errorf("the pods have logged:\n%s\nwant no failed takeover", text)
		}
		wantHistory(d.restart())
	})
}

// A running pod stores a lost claim again, and takes nothing over while the claim is another cluster's.
func TestClaimChangesUnderARunningPod(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start(withKeys("a"))
		p.set("key", "production", stored)
		claim := d.db.Dump()[claimKey]
		d.edit(func(rows map[string]string) { delete(rows, claimKey) })
		d.RunFor(11 * time.Second)
		if got := d.db.Dump()[claimKey]; got != claim {
			d.Errorf("the claim is %q, want %q", got, claim)
		}

		d.edit(func(rows map[string]string) { delete(rows, claimKey) })
		staging := d.start(withKeys("b"), alone)
		staging.set("key", "staging", stored)
		d.crash(staging)
		d.RunFor(settle)
		p.want("key", "production")
		d.wantError(p.Status().StoreError, gossip.ErrOtherStore, "other keys")
	})
}

// The store of each pod fits on one page of a List, but the database does not.
func TestListHasOnlyAFirstPage(t *testing.T) {
	run(t, func(d *deployment) {
		page, writes := 1000, 270
		if testing.Short() {
			page, writes = 100, 27
		}
		d.rule = func(*pod, call) verdict { return verdict{MaxKeys: page} }
		pods := d.startN(4)
		for i := range writes {
			for _, p := range pods {
				p.set(fmt.Sprint("k:", i), "1", stored)
			}
		}
		d.RunFor(11 * time.Second)
		const rule = "Store.List must return every key that begins with the prefix, however many pages"
		d.wantError(pods[0].Status().StoreError, nil, rule)
		d.crashAll()
		_, err := d.tryStart()
		d.wantError(err, nil, rule)
		d.rule = nil
		d.start().wantFilled(writes)
	})
}

// A segment is lost while its pod runs, or afterward.
func TestLostSegment(t *testing.T) {
	each(t, []string{"damaged", "missing", "missing while the pod runs"}, func(d *deployment, how string) {
		p := d.start()
		p.set("first", "1", stored)
		lost := p.segments()[0]
		p.set("second", "1", stored)
		d.edit(func(rows map[string]string) {
			if rows[lost] = "grapevine"; how != "damaged" {
				delete(rows, lost)
			}
		})
		want := []string{"skipped unreadable persisted entries", p.prefix(), "delete it yourself"}
		if how == "missing while the pod runs" {
			d.RunFor(time.Minute)
			want = []string{"the store has lost writes"}
			defer func() { p.want("first", "1") }()
		}
		p = d.restart()
		p.want("second", "1")
		d.RunFor(settle)
		d.wantLog(want...)
		if how != "damaged" {
			d.wantStores(1)
			return
		}

		// The damaged segment stays, but is neither read nor reported again.
		d.rule = func(_ *pod, c call) verdict {
			if c.Key == lost {
				d.Errorf("%s of the damaged segment, want no further call", c.Method)
			}
			return verdict{}
		}
		d.RunFor(10 * time.Minute)
		if n, orphans := p.log.Count("skipped unreadable"), p.Status().Orphans; n != 1 || orphans != 1 || d.db.Dump()[lost] == "" {
			d.Errorf("the pod has logged %d errors and has %d orphans, want 1 and 1, and the segment kept", n, orphans)
		}
		d.edit(func(rows map[string]string) { delete(rows, lost) })
		d.until(15*time.Second, "the orphan is gone", func() bool { return p.Status().Orphans == 0 })
	})
}

// One key of an orphan cannot be read, and the error does not say that it is lost for good. That stalls no rolling update, but a start from zero.
func TestUnreadableOrphan(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(3)
		pods[0].history()
		d.RunFor(5 * time.Second)
		bad := pods[2].segments()[0]
		d.rule = func(_ *pod, c call) verdict { return failIf(c.Method == "Get" && c.Key == bad) }
		d.crash(pods[2])
		d.RunFor(time.Minute)
		d.wantError(pods[0].Status().StoreError, errDown, bad)
		d.rollOut(time.Second)
		d.RunFor(2 * settle)
		d.wantStores(3)

		d.crashAll()
		var starting *grapevine.Node
		d.startLater(wantHistory, func(p *pod) {
			p.cfg.Setup = func(n *grapevine.Node) error { starting = n; return n.Bootstrap() }
		})
		d.RunFor(time.Minute)
		d.wantError(starting.CheckReady(), gossip.ErrNotReady, "it must read the stores of the other nodes", bad)
		d.rule = nil
		d.until(10*time.Second, "the pod is ready", func() bool { return len(d.running) == 1 })
	})
}

// A call that never returns is abandoned, whether it belongs to the claim, to a start or to a takeover.
func TestCallsHang(t *testing.T) {
	run(t, func(d *deployment) {
		d.start().history()
		d.crashAll()
		hasHung := make(map[string]bool)
		d.rule = func(p *pod, c call) verdict {
			var kind string
			switch {
			case c.Key == claimKey, p.isTakeover(c):
				kind = c.Method
			case readsSegment(c):
				kind = "segment"
			}
			hangs := kind != "" && !hasHung[kind]
			hasHung[kind] = true
			return verdict{Hang: hangs}
		}
		wantHistory(d.start())
		d.RunFor(settle)
		d.wantStores(1)
		d.wantLog("store call is overdue during the start", "Store.Get of", "Store.Delete of")
	})
}

// The database has room for ten copies. Pods that live for a minute do not fill it.
func TestShortLivesInALimitedDatabase(t *testing.T) {
	shortrun.Skip(t, "TestShortLives covers the rule")
	run(t, func(d *deployment) {
		d.db.SetCapacity(10 * 200_000)
		p := d.start()
		p.fill(100, 2000)
		for range 12 {
			d.stop(p)
			p = d.start()
			d.RunFor(time.Minute)
		}
		p.set("kept", "1", stored)
		d.wantQuietLog()
	})
}

// A rolling update fills the database. The errors name the orphans, nothing is lost, and a larger database ends them.
func TestFullDatabase(t *testing.T) {
	run(t, func(d *deployment) {
		d.startN(2)[0].fill(100, 2000)
		d.RunFor(5 * time.Second)
		d.rollOut(2 * time.Second)
		d.db.SetCapacity(d.db.Stats().Bytes)
		d.RunFor(settle)
		p := d.running[0]
		d.wantError(p.write("large", strings.Repeat("x", 100_000), stored), context.DeadlineExceeded,
			"database is full", "enlarge it: it has 2 orphans")
		d.probe(d.db.Dump(), func(p *pod) { p.wantFilled(100) })

		d.db.SetCapacity(0)
		d.until(3*settle, "the orphans are gone", func() bool { return d.stores() == 2 })
		p.set("kept", "1", stored)
		d.restart().wantFilled(100)
		d.crashAll()
		d.db.SetCapacity(1)
		d.startLater(func(*pod) {})
		d.RunFor(time.Second)
		d.wantLog("enlarge it: it has 3 orphans")
		d.db.SetCapacity(0)
		d.until(30*time.Second, "the pod is ready", func() bool { return len(d.running) == 1 })
	})
}

func TestPlaintextDoesNotHideOtherKeys(t *testing.T) {
	withKey := func(b byte) option {
		return func(p *pod) { p.cfg.Keys, p.cfg.AllowPlaintext = [][]byte{slices.Repeat([]byte{b}, 32)}, true }
	}
	run(t, func(d *deployment) {
		d.start(alone, withKey(1)).set("secret", "1", stored)
		_, err := d.tryStart(alone, withKey(2))
		d.wantError(err, gossip.ErrOtherStore, "other keys")
	})
}
