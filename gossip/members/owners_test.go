package members_test

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
)

var spreadZones = &members.OwnerOptions{SpreadZones: true}

// numbered returns n members with the IDs 1 to n, which take turns in the given zones.
func numbered(n int, zones ...string) []members.Member {
	list := make([]members.Member, n)
	for i := range list {
		list[i].NodeID = gossip.NodeID(i + 1)
		if len(zones) > 0 {
			list[i].Zone = zones[i%len(zones)]
		}
	}
	return list
}

func idsOf(list []members.Member) (ids []gossip.NodeID) {
	for _, m := range list {
		ids = append(ids, m.NodeID)
	}
	return ids
}

// TestOwnersVectors pins the mapping, for every n and for the members in several orders.
func TestOwnersVectors(t *testing.T) {
	text, err := os.ReadFile("testdata/owners.txt")
	if err != nil {
		t.Fatal(err)
	}
	random, vectors := rand.New(rand.NewPCG(1, 2)), 0
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		vectors++
		fields := strings.Split(line, ";")
		var list []members.Member
		for member := range strings.FieldsSeq(fields[0]) {
			digits, zone, _ := strings.Cut(member, "/")
			id, err := strconv.ParseUint(digits, 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			list = append(list, members.Member{NodeID: gossip.NodeID(id), Zone: zone})
		}
		key, err := hex.DecodeString(fields[1])
		if err != nil {
			t.Fatal(err)
		}
		for i, opts := range []*members.OwnerOptions{nil, spreadZones} {
			for n := 1; n <= len(list); n++ {
				random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
				got := fmt.Sprintf("%d", idsOf(members.Owners(list, string(key), n, opts)))
				if want := fmt.Sprint(strings.Fields(fields[2+i])[:n]); got != want {
					t.Errorf("Owners(%d, %q, %d, %+v) = %s, want %s", idsOf(list), key, n, opts, got, want)
				}
			}
		}
	}
	if vectors < 21 {
		t.Errorf("found %d vectors, want at least 21", vectors)
	}
}

func TestOwnersEligibility(t *testing.T) {
	mixed := []members.Member{
		{NodeID: 1},
		{NodeID: 2, State: members.StateSuspect},
		{NodeID: 3, DialOnly: true},
		{NodeID: 4, State: members.StateFailed},
		{NodeID: 5, State: members.StateLeft},
		{NodeID: 6, Draining: true},
		{NodeID: 7, State: members.StateSuspect, Draining: true},
	}
	for _, tt := range []struct {
		name string
		list []members.Member
		n    int
		want []gossip.NodeID // sorted
	}{
		{name: "mixed", list: mixed, n: 3, want: []gossip.NodeID{1, 2, 3}},
		{name: "huge n", list: mixed, n: math.MaxInt, want: []gossip.NodeID{1, 2, 3}},
		{name: "zero n", list: mixed, n: 0},
		{name: "negative n", list: mixed, n: -1},
		{name: "no members", n: 1},
		{name: "all draining", list: mixed[5:], n: 1},
		{name: "listed twice", list: slices.Concat(mixed, mixed), n: 6, want: []gossip.NodeID{1, 2, 3}},
	} {
		for _, opts := range []*members.OwnerOptions{nil, spreadZones} {
			before := slices.Clone(tt.list)
			got := members.Owners(tt.list, "key", tt.n, opts)
			if ids := slices.Sorted(slices.Values(idsOf(got))); !slices.Equal(ids, tt.want) {
				t.Errorf("%s: Owners(%+v) = %v, want %v in some order", tt.name, opts, ids, tt.want)
			}
			clear(got)
			if !slices.Equal(tt.list, before) {
				t.Errorf("%s: Owners(%+v) modified its list, or returned a part of it", tt.name, opts)
			}
		}
	}
}

// TestOwnersBalance uses IDs and keys that differ in few bits, which weak hash functions distribute badly. It counts
// pairs of owner and first fallback, so it also checks that the keys of a failed member spread over all others.
func TestOwnersBalance(t *testing.T) {
	const nodes, perPair = 8, 200
	const pairs = nodes * (nodes - 1)
	for _, shift := range []int{0, 32, 60} {
		for _, format := range []string{"%d", "%06d/the/same/long/suffix"} {
			list := numbered(nodes)
			for i := range list {
				list[i].NodeID <<= shift
			}
			counts := map[[2]gossip.NodeID]float64{}
			for i := range pairs * perPair {
				o := members.Owners(list, fmt.Sprintf(format, i), 2, nil)
				counts[[2]gossip.NodeID{o[0].NodeID, o[1].NodeID}]++
			}
			chiSquared := 0.0
			for _, count := range counts {
				chiSquared += (count - perPair) * (count - perPair) / perPair
			}
			// A uniform distribution with 55 degrees of freedom exceeds 93 once in a thousand samples.
			if len(counts) != pairs || chiSquared > 93 {
				t.Errorf("IDs %d, keys %q: %d pairs with chi-squared %.0f, want %d pairs and at most 93",
					idsOf(list), format, len(counts), chiSquared, pairs)
			}
		}
	}
}

// TestOwnersMoveFewKeys checks that a member that drains, or read backward one that joins, is the only difference
// between the owners before and after.
func TestOwnersMoveFewKeys(t *testing.T) {
	before := numbered(70, "a", "b", "c", "")
	for _, opts := range []*members.OwnerOptions{nil, spreadZones} {
		for i := range 1000 {
			key, after := fmt.Sprint("user:", i), slices.Clone(before)
			gone := &after[i%len(after)]
			gone.Draining = true
			was, is := idsOf(members.Owners(before, key, 5, opts)), idsOf(members.Owners(after, key, 5, opts))
			lost := slices.ContainsFunc(was, func(id gossip.NodeID) bool { return id != gone.NodeID && !slices.Contains(is, id) })
			if lost || slices.Contains(is, gone.NodeID) || was[0] != gone.NodeID && was[0] != is[0] {
				t.Fatalf("Owners(%q, %+v) = %v, and %v after node %d began to drain", key, opts, was, is, gone.NodeID)
			}
		}
	}
}

func TestOwnersSpreadOverZones(t *testing.T) {
	for _, tt := range []struct {
		name  string
		zones []string // of six members
		n     int
		want  []int // the sorted numbers of owners in the zones that have any
	}{
		{name: "one in each zone", zones: []string{"a", "b", "c"}, n: 3, want: []int{1, 1, 1}},
		{name: "fewer zones than owners", zones: []string{"a", "b"}, n: 4, want: []int{2, 2}},
		{name: "one large zone", zones: []string{"a", "b", "c", "c", "c", "c"}, n: 3, want: []int{1, 1, 1}},
		{name: "small zones run out", zones: []string{"a", "b", "c", "c", "c", "c"}, n: 5, want: []int{1, 1, 3}},
		{name: "some without a zone", zones: []string{"a", "", ""}, n: 2, want: []int{1, 1}},
		{name: "all without a zone", n: 3, want: []int{3}},
	} {
		list := numbered(6, tt.zones...)
		for i := range 100 {
			key := strconv.Itoa(i)
			owners, inZone := members.Owners(list, key, tt.n, spreadZones), map[string]int{}
			for _, m := range owners {
				inZone[m.Zone]++
			}
			if got := slices.Sorted(maps.Values(inZone)); !slices.Equal(got, tt.want) {
				t.Fatalf("%s: the owners of %q per zone are %v, want the counts %v", tt.name, key, inZone, tt.want)
			}
			if want := members.Owners(list, key, 1, nil)[0]; owners[0] != want {
				t.Fatalf("%s: the owner of %q is %v, want %v as without SpreadZones", tt.name, key, owners[0], want)
			}
		}
	}
}

func TestOwnersAllocatesOnlyItsResult(t *testing.T) {
	if race.Enabled {
		t.Skip("the race detector adds allocations")
	}
	list := numbered(64, "a", "b", "c")
	if got := testing.AllocsPerRun(10, func() { members.Owners(list, "user:7", 3, spreadZones) }); got != 1 {
		t.Errorf("Owners of 64 members makes %v allocations, want 1", got)
	}
}

func BenchmarkOwners(b *testing.B) {
	keys := make([]string, 1024) // enough to defeat the branch predictor
	for i := range keys {
		keys[i] = fmt.Sprint("user:", i)
	}
	for _, nodes := range []int{10, 100, 1000} {
		list := numbered(nodes, "eu-west-1a", "eu-west-1b", "eu-west-1c")
		for _, spread := range []bool{false, true} {
			b.Run(fmt.Sprintf("nodes=%d/spread=%v", nodes, spread), func(b *testing.B) {
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					members.Owners(list, keys[i%len(keys)], 3, &members.OwnerOptions{SpreadZones: spread})
				}
			})
		}
	}
}

func ExampleOwners() {
	list := []members.Member{ // In a program, call the Members method of a node.
		{NodeID: 1, Name: "web-1"},
		{NodeID: 2, Name: "web-2"},
		{NodeID: 3, Name: "web-3", Draining: true},
		{NodeID: 4, Name: "web-4"},
	}
	for _, key := range []string{"user:7", "user:8"} {
		owners := members.Owners(list, key, 2, nil)
		fmt.Println(key, "belongs to", owners[0].Name, "and then to", owners[1].Name)
	}
	// Output:
	// user:7 belongs to web-1 and then to web-4
	// user:8 belongs to web-1 and then to web-2
}
