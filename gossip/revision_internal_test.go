package gossip

import (
	"encoding/base64"
	"math"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func revisionRecord(b wire.Body, incarnation uint64) *core.Record {
	rec := core.NewRecord(b)
	rec.Incarnation = incarnation
	return rec
}

// goldenRevisions are tokens of version 1 for the key "flag:search" in the cluster "demo". They were encoded independently,
// from the description of the format. Clients hold such tokens, so never change them.
var goldenRevisions = []struct {
	token string
	rec   *core.Record
}{
	{"AZhVAAGVmpfs45_nyxcDB4CApLO8wYW6FyqA2I7hb4CAgMXd8JWaFna4vutoIuDv", revisionRecord(wire.Body{
		Adopted: true, Stamp: wire.Stamp{Wall: 1700000000123456789, Logical: 3}, Node: 7, Seq: 42, TTL: 30e9, Horizon: 1600000000e9,
	}, 1690000000e9)},
	{"AZhVAQABAAEBAQAAgvyOTWF_fuo", revisionRecord(wire.Body{State: wire.Tombstone, Stamp: wire.Stamp{Wall: 1}, Node: 1, Seq: 1}, 1)},
	{"AZhVAgD___________8B_____w____________8B____________Af___________wH__________3____________8BL_5RlDv7w6s", revisionRecord(wire.Body{ // the longest
		State: wire.Expired, Stamp: wire.Stamp{Wall: -1, Logical: -1}, Node: math.MaxUint64, Seq: math.MaxUint64,
		TTL: math.MaxInt64, Horizon: -1,
	}, math.MaxUint64)},
}

func TestGoldenRevisions(t *testing.T) {
	for _, tt := range goldenRevisions {
		if got := formatRevision(tt.rec, "flag:search", "demo"); got != tt.token {
			t.Errorf("formatRevision(%+v) = %q, want %q", tt.rec.Body(), got, tt.token)
		}
		for _, cluster := range []string{"demo", ""} {
			got, err := parseRevision(tt.token, "flag:search", cluster)
			if err != nil {
				t.Fatalf("parseRevision(%q) in cluster %q: %v", tt.token, cluster, err)
			}
			if got.Body() != tt.rec.Body() || got.Incarnation != tt.rec.Incarnation {
				t.Errorf("parseRevision(%q) = %+v, want %+v", tt.token, got.Body(), tt.rec.Body())
			}
		}
	}
}

// A refresh may raise only the logical counter of a timestamp.
func TestRevisionsDifferInLogicalCounter(t *testing.T) {
	at := func(logical int32, node uint64, state wire.State) *core.Record {
		b := wire.Body{Stamp: wire.Stamp{Wall: 1e18, Logical: logical}, Node: node, Seq: 1, TTL: 1e9, State: state, Adopted: true}
		return revisionRecord(b, 1)
	}
	want, err := parseRevision(formatRevision(at(5, 2, wire.Live), "k", ""), "k", "demo")
	if err != nil {
		t.Fatal(err)
	}
	for _, state := range []wire.State{wire.Live, wire.Tombstone, wire.Expired} {
		for node := uint64(1); node <= 3; node++ {
			if reachesRevision(want, at(4, node, state), 1) || !reachesRevision(want, at(6, node, state), 1) {
				t.Errorf("state %v, node %d: counter 6 must reach a revision with counter 5, and counter 4 must not", state, node)
			}
		}
	}
}

// FuzzRevision parses arbitrary text, and also arbitrary fields with a correct check, which a client can compute too.
func FuzzRevision(f *testing.F) {
	for _, tt := range goldenRevisions {
		b, _ := base64.RawURLEncoding.DecodeString(tt.token)
		f.Add([]byte(tt.token), "flag:search")
		f.Add(b[:len(b)-revisionCheckSize], "k")
	}
	f.Fuzz(func(t *testing.T, data []byte, key string) {
		check := revisionCheck(data, key)
		forged := base64.RawURLEncoding.EncodeToString(append(data[:len(data):len(data)], check[:]...))
		for _, token := range []string{string(data), forged} {
			rec, err := parseRevision(token, key, "demo")
			if err != nil {
				continue
			}
			again, err := parseRevision(formatRevision(rec, key, "demo"), key, "demo")
			if err != nil || again.Body() != rec.Body() || again.Incarnation != rec.Incarnation {
				t.Fatalf("%q does not survive formatting and parsing: %v", token, err)
			}
			if _, err := parseRevision(token, key+"x", "demo"); err == nil {
				t.Errorf("%q is valid for two keys", token)
			}
			if !reachesRevision(rec, again, 1) {
				t.Errorf("%q does not reach itself", token)
			}
		}
	})
}
