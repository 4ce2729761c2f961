package gossip_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// strictCodec is a codec that decodes only the value "old". It returns an error for "new" and panics on anything else.
var strictCodec = gossip.Codec[string]{
	Encode: func(v string) ([]byte, error) { return []byte(v), nil },
	Decode: func(b []byte) (string, error) {
		switch string(b) {
		case "old":
			return "old", nil
		case "new":
			return "half", errors.New("unknown version")
		}
		panic("unknown version")
	},
}

func TestKeySuffix(t *testing.T) {
	key := gossip.NewKey("load", gossip.JSON[int](), nil)
	for _, tt := range []struct {
		key    string
		suffix string
		ok     bool
	}{
		{key: key.For("7").String(), suffix: "7", ok: true},
		{key: key.For("eu:7").String(), suffix: "eu:7", ok: true},
		{key: key.For("eu").For("7").String(), suffix: "eu:7", ok: true},
		{key: key.For("").String(), ok: true},
		{key: key.String()},
		{key: "loads:7"},
		{key: "down" + key.For("7").String()},
	} {
		if suffix, ok := key.Suffix(tt.key); suffix != tt.suffix || ok != tt.ok {
			t.Errorf("Suffix(%q) = %q, %v, want %q, %v", tt.key, suffix, ok, tt.suffix, tt.ok)
		}
	}
}

// TestKeyAllYieldsUndecodableValues checks that All yields every entry under a key prefix. A value that does not
// decode must be reported with an error and must not stop the iteration.
func TestKeyAllYieldsUndecodableValues(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		for key, val := range map[string]string{
			"f": "old", "f0": "old", "f:4": "old", "f:2": "new", "f:1": "old", "f:3": "newest",
			"g:1": "old",
		} {
			mustAdd(t, a, key, val)
		}
		pass(time.Second)
		key := gossip.NewKey("f", strictCodec, nil)
		var got []string
		for suffix, info := range key.ReadFamily(b) {
			got = append(got, fmt.Sprintf("%s=%s", suffix, info.Value))
			raw := string(info.Info.Value)
			if bad, ok := errors.AsType[*gossip.DecodeError](info.Err); ok != (raw != "old") {
				t.Errorf("%s is %q with error %v", suffix, raw, info.Err)
			} else if bad != nil && (bad.Key != "f:"+suffix || bad.NodeID != 1) {
				t.Errorf("the error of f:%s is of %q and node %d", suffix, bad.Key, bad.NodeID)
			}
			if info.NodeID != 1 || info.Hops != 1 {
				t.Errorf("Info of %s = %+v, want one of node 1", suffix, info.Info)
			}
		}
		if want := []string{"1=old", "2=", "3=", "4=old"}; !slices.Equal(got, want) {
			t.Errorf("ReadFamily yields %q, want %q", got, want)
		}
		for suffix := range key.ReadFamily(b) {
			if suffix != "1" {
				t.Errorf("ReadFamily yields %s after break", suffix)
			}
			break
		}
	})
}

func TestReadFamilyOfWrongKey(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		mustAdd(t, g, "f:1", "v")
		n := 0
		for suffix, info := range gossip.NewKey("f", gossip.Codec[string]{}, nil).ReadFamily(g) {
			n++
			if suffix != "1" || !errors.Is(info.Err, gossip.ErrConfig) {
				t.Errorf("ReadFamily without a codec yields %q with %v, want ErrConfig", suffix, info.Err)
			}
		}
		if n != 1 {
			t.Errorf("ReadFamily yields %d entries, want 1", n)
		}
	})
}

// TestFollowFamilyContinuesAfterDecodeError checks that a value that does not decode yields an event with an error
// and does not stop the watch.
func TestFollowFamilyContinuesAfterDecodeError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		for key, val := range map[string]string{"f:1": "newest", "f:2": "new", "f:3": "old"} {
			mustAdd(t, g, key, val)
		}
		key := gossip.NewKey("f", strictCodec, nil)
		events, err := key.FollowFamily(t.Context(), g, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for e := range events {
			got = append(got, fmt.Sprintf("%v %s=%s, error: %v", e.Kind, e.Suffix, e.Value, e.Err != nil))
			if e.Kind == gossip.Deleted {
				break
			}
			if e.Suffix == "3" {
				nodetest.MustDelete(t, g, e.Key)
			}
		}
		want := []string{"added 1=, error: true", "added 2=, error: true", "added 3=old, error: false",
			"deleted 3=, error: false"}
		if !slices.Equal(got, want) {
			t.Errorf("FollowFamily yields %q, want %q", got, want)
		}
	})
}

func TestKeyEventSuffixOfOneKey(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		family := gossip.NewKey("f", strictCodec, nil)
		for _, tt := range []struct {
			key  gossip.Key[string]
			want string
		}{
			{key: family},
			{key: family.For("7"), want: "7"},
			{key: family.For("eu").For("7"), want: "7"},
		} {
			if err := tt.key.Put(t.Context(), g, "old", nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
			events, err := tt.key.Follow(t.Context(), g, nil)
			if err != nil {
				t.Fatal(err)
			}
			for e := range events {
				if e.Suffix != tt.want {
					t.Errorf("event of %v has suffix %q, want %q", tt.key, e.Suffix, tt.want)
				}
				break
			}
		}
	})
}

// TestSuffixWithColonHasNoFamily checks that the tenant "acme:eu" can neither see nor change a key of the tenant "acme".
func TestSuffixWithColonHasNoFamily(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, ctx := start(t, config(net, 1)), t.Context()
		role := gossip.NewKey("role", gossip.JSON[string](), nil)
		victim, tenant := role.For("acme").For("eu:ann"), role.For("acme:eu")
		nodetest.Must(t, victim.Put(ctx, g, "viewer", nil))
		nodetest.Must(t, tenant.Put(ctx, g, "a last suffix may have a colon", nil))

		user := tenant.For("ann")
		errs := map[string]error{
			"Put":          user.Put(ctx, g, "admin", nil),
			"Put, deeper":  user.For("x").Put(ctx, g, "admin", nil),
			"Put, in turn": role.For("eu").For("a:b").For("c").Put(ctx, g, "admin", nil),
			"Remove":       user.Remove(ctx, g, nil),
			"ShowAsJSON":   user.ShowAsJSON(g),
			"SetAll":       tenant.SetAll(ctx, g, maps.All(map[string]gossip.KeyInfo[string]{"ann": {Value: "admin"}})),
			"ReadFamily":   nil,
		}
		_, errs["Announce"] = user.Announce(ctx, g, "admin")
		_, errs["Read"] = user.Read(g)
		_, errs["WaitFor"] = user.WaitFor(ctx, g, nil)
		_, errs["Follow"] = user.Follow(ctx, g, nil)
		_, errs["FollowFamily"] = tenant.FollowFamily(ctx, g, nil)
		_, errs["View"] = tenant.View(g, nil)
		for suffix, info := range tenant.ReadFamily(g) {
			errs["ReadFamily"] = info.Err
			if suffix != "" || info.Info.Value != nil {
				t.Errorf("ReadFamily yields %q with %q", suffix, info.Info.Value)
			}
		}
		for call, err := range errs {
			if !errors.Is(err, gossip.ErrBadKey) || !strings.Contains(err.Error(), "url.QueryEscape") {
				t.Errorf("%s: %v, want ErrBadKey with advice", call, err)
			}
		}
		if suffix, ok := tenant.Suffix(victim.String()); ok {
			t.Errorf("Suffix(%q) = %q, want none", victim, suffix)
		}

		// The last Key is the error's advice for keys that are already stored.
		for _, k := range []gossip.Key[string]{victim, role.For("acme:eu:ann"), role.For("acme").For("eu").For("ann")} {
			if got, err := k.Read(g); got != "viewer" || err != nil {
				t.Errorf("Read of %v = %q, %v, want viewer", k, got, err)
			}
		}
	})
}

func TestSetAllAppliesTheTTLOfItsKey(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, now := start(t, config(net, 1)), time.Now()
		for _, isEphemeral := range []bool{false, true} {
			session := gossip.NewKey("session", gossip.JSON[string](), &gossip.KeyOptions{TTL: time.Minute, Ephemeral: isEphemeral})
			for _, tt := range []struct {
				name        string
				info        gossip.Info
				want        time.Duration
				isPlainOnly bool // an ephemeral key refuses the Info
			}{
				{name: "plain", want: time.Minute},
				{name: "own TTL", info: gossip.Info{TTL: time.Hour}, want: time.Hour},
				{name: "own expiry", info: gossip.Info{Expires: now.Add(time.Hour)}, want: time.Hour},
				{name: "read, with its TTL cleared", info: gossip.Info{NodeID: 2, Expires: now.Add(time.Hour)}, want: time.Minute},
				{name: "versioned", info: gossip.Info{Stamp: now.Add(-time.Second)}, want: time.Minute, isPlainOnly: true},
				{name: "permanent", info: gossip.Info{TTL: math.MaxInt64}, isPlainOnly: true},
			} {
				if isEphemeral && tt.isPlainOnly {
					continue
				}
				nodetest.Must(t, session.SetAll(t.Context(), g, maps.All(map[string]gossip.KeyInfo[string]{tt.name: {Info: tt.info}})))
				if e, err := g.Explain(session.For(tt.name).String()); err != nil || e.Info.TTL != tt.want {
					t.Errorf("%s, with Ephemeral %t: the TTL is %v, %v, want %v", tt.name, isEphemeral, e.Info.TTL, err, tt.want)
				}
			}
		}
	})
}

// A permanent value is older than the TTL of its key, so a copy that took that TTL would be skipped as expired.
func TestSetAllCopiesPermanentValue(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		session := gossip.NewKey("session", gossip.JSON[string](), &gossip.KeyOptions{TTL: time.Minute})
		from, to := start(t, config(net, 1)), start(t, config(gossiptest.NewNetwork(nil, nil), 2))
		nodetest.Must(t, session.For("robot").Put(t.Context(), from, "token", &gossip.WriteOptions{TTL: math.MaxInt64}))
		pass(2 * time.Minute)
		nodetest.Must(t, session.SetAll(t.Context(), to, session.ReadFamily(from)))
		if e, err := to.Explain("session:robot"); err != nil || e.Info.TTL != 0 {
			t.Errorf("the copy has the TTL %v, %v, want a permanent value", e.Info.TTL, err)
		}
	})
}
