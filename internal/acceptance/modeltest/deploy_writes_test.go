package modeltest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// longTTL is the TTL of entries that must outlast the plan.
const longTTL = 100 * time.Hour

// A writeCall holds the arguments of a write.
type writeCall struct {
	ctx     context.Context
	node    *grapevine.Node
	key     string
	value   []byte
	version time.Time // the time on the node's clock
	opts    *gossip.WriteOptions
}

func typedKey(key string) gossip.Key[[]byte] {
	name, suffix, _ := strings.Cut(key, ":")
	return gossip.NewKey(name, gossip.Bytes(), nil).For(suffix)
}

// A way is one way to write or delete an entry. All have the same effect for the oracle.
type way struct {
	method  string
	opts    *gossip.WriteOptions // a Version that is not zero stands for the time of the call
	deletes bool
	noWait  bool // the method returns before the node has accepted the write
	call    func(writeCall) error
}

func putWay(opts *gossip.WriteOptions) way {
	return way{method: "Gossip.Put", opts: opts, call: func(c writeCall) error { return c.node.Put(c.ctx, c.key, c.value, c.opts) }}
}

func keyPutWay(opts *gossip.WriteOptions) way {
	return way{method: "Key.Put", opts: opts, call: func(c writeCall) error { return typedKey(c.key).Put(c.ctx, c.node, c.value, c.opts) }}
}

func deleteWay(opts *gossip.WriteOptions) way {
	return way{method: "Gossip.Delete", opts: opts, deletes: true, call: func(c writeCall) error {
		return c.node.Delete(c.ctx, c.key, c.opts)
	}}
}

var anyVersion = time.Unix(1, 0)

// ways lists the ways to write that useEveryWay uses. The others have moves of their own.
var ways = []way{
	putWay(&gossip.WriteOptions{TTL: longTTL}),
	putWay(&gossip.WriteOptions{Version: anyVersion}),
	putWay(&gossip.WriteOptions{Stored: true}),
	putWay(&gossip.WriteOptions{Replicas: 1}),
	putWay(&gossip.WriteOptions{SkipUnchanged: true}),
	putWay(&gossip.WriteOptions{NoWait: true}),
	deleteWay(&gossip.WriteOptions{Version: anyVersion}),
	{method: "Gossip.AddInfo", noWait: true, call: func(c writeCall) error { return c.node.AddInfo(c.key, c.value, 0) }},
	putWay(&gossip.WriteOptions{NoWait: true, Version: anyVersion}),
	{method: "Gossip.AddInfoProto", noWait: true, call: func(c writeCall) error {
		msg := new(emptypb.Empty)
		msg.ProtoReflect().SetUnknown(c.value) // unknown fields are encoded unchanged
		return c.node.AddInfoProto(c.key, msg, 0)
	}},
	{method: "Gossip.AddInfos", call: func(c writeCall) error {
		return c.node.AddInfos(c.ctx, maps.All(map[string]gossip.Info{c.key: {Value: c.value}}))
	}},
	{method: "Gossip.Import", call: func(c writeCall) error {
		_, err := c.node.Import(c.ctx, maps.All(map[string]gossip.Info{c.key: {Value: c.value, Stamp: c.version}}))
		return err
	}},
	deleteWay(&gossip.WriteOptions{NoWait: true}),
	deleteWay(&gossip.WriteOptions{NoWait: true, Version: anyVersion}),
	keyPutWay(nil),
	keyPutWay(&gossip.WriteOptions{NoWait: true}),
	keyPutWay(&gossip.WriteOptions{NoWait: true, Version: anyVersion}),
	keyPutWay(&gossip.WriteOptions{NoWait: true, TTL: longTTL}),
	{method: "Key.SetAll", call: func(c writeCall) error {
		name, suffix, _ := strings.Cut(c.key, ":")
		values := map[string]gossip.KeyInfo[[]byte]{suffix: {Value: c.value}}
		return gossip.NewKey(name, gossip.Bytes(), nil).SetAll(c.ctx, c.node.Gossip, maps.All(values))
	}},
	{method: "Key.Remove", deletes: true, call: func(c writeCall) error { return typedKey(c.key).Remove(c.ctx, c.node, nil) }},
	{method: "Key.Remove", opts: &gossip.WriteOptions{NoWait: true}, deletes: true, call: func(c writeCall) error {
		return typedKey(c.key).Remove(c.ctx, c.node, c.opts)
	}},
}

// errInDoubt is the result of a write that may or may not have taken effect, for a reason that is documented.
var errInDoubt = errors.New("the write is in doubt")

// do makes the write on p, and returns nil once the node has accepted it.
func (w way) do(ctx context.Context, p *pod, key, value string) error {
	c := writeCall{ctx: ctx, node: p.node, key: key, value: []byte(value), version: p.node.Clock().Now()}
	var opts gossip.WriteOptions
	if w.opts != nil {
		opts, c.opts = *w.opts, &opts
		if opts.Version.Equal(anyVersion) {
			opts.Version = c.version
		}
	}
	if !w.noWait && !opts.NoWait {
		err := w.call(c)
		if opts.Replicas > 0 && (errors.Is(err, gossip.ErrTooFewPeers) || errors.Is(err, context.DeadlineExceeded)) {
			return errInDoubt
		}
		return err
	}
	// Only a counter shows that the node has refused a queued write.
	before := p.node.Stats().InfosRefused
	if err := w.call(c); errors.Is(err, gossip.ErrLimit) && p.spec.limits.WriteRate != 0 {
		return errInDoubt
	} else if err != nil {
		return err
	}
	if p.node.Sync(ctx) != nil || p.node.Stats().InfosRefused != before {
		return errInDoubt
	}
	return nil
}

// exercise records that a write with the given method and options has been acknowledged.
func (f *fleet) exercise(method string, opts *gossip.WriteOptions) {
	f.exercised[method] = true
	if opts != nil {
		v := reflect.ValueOf(*opts)
		for _, field := range reflect.VisibleFields(v.Type()) {
			if !v.FieldByIndex(field.Index).IsZero() {
				f.exercised["WriteOptions."+field.Name] = true
			}
		}
	}
}

// useEveryWay writes the shared keys once in each way, on random pods, and changes the metadata of one.
func (f *fleet) useEveryWay(r *rand.Rand) {
	f.logf("pods write in every way")
	f.pending++
	f.spawn(func() {
		for _, i := range r.Perm(len(ways)) {
			w := ways[i]
			if s := f.someSlot(r, func(p *pod) bool { return p.spec.disk || w.opts == nil || !w.opts.Stored }); s != nil {
				f.writeBy(w, s.pod, sharedKey(r.IntN(sharedKeys)), 1)
			}
			f.sleep(time.Millisecond + upTo(r, 100*time.Millisecond))
		}
		if s := f.someSlot(r, anyPod); s != nil {
			p := s.pod
			err := f.attempt(p, func(context.Context) error { return p.node.SetMeta([]byte("m")) })
			f.checkRefusal(p, "its metadata", 0, err)
			if err == nil {
				f.exercise("Node.SetMeta", nil)
			}
		}
		f.pending--
	})
}

// repair gives a new key a version in the future, and corrects it through another pod. The cluster settles first, because
// Repair does not wait for pods that have already failed. Often, a pod is then cut off, which the repair must outlast.
func (f *fleet) repair(r *rand.Rand) {
	f.settle()
	from, by := f.someSlot(r, anyPod), f.someSlot(r, anyPod)
	if from == nil || f.over() {
		return
	}
	key := fmt.Sprint(entryPrefix, "repaired:", len(f.facts))
	f.logf("%v writes %s with a version in the future, and %v repairs it", from.pod, key, by.pod)
	if f.writeBy(putWay(&gossip.WriteOptions{Version: time.Now().Add(20 * time.Hour)}), from.pod, key, 1) == nil {
		return
	}
	f.converge()
	if r.IntN(3) > 0 {
		f.partition(move{count: 1, span: time.Duration(1+r.IntN(8)) * time.Second}, r)
	}
	// Readers may find the key absent during the repair.
	deletion := &update{began: f.now(), done: f.now()}
	f.updates[key] = append(f.updates[key], deletion)
	f.sleep(time.Millisecond)
	if f.writeBy(putWay(&gossip.WriteOptions{Version: anyVersion, Repair: true}), by.pod, key, 1) != nil {
		f.counts["repairs"]++
	}
	f.converge()
}

// notWrites lists the methods that write no entry of the application, by type.
var notWrites = map[string]string{
	"Gossip": `Callbacks CheckReady Clock Connected Done Explain GetInfo GetInfoProto GetInfosAsJSON GetNodeDescriptor GetNodeID
		GetNodeIDAddress GetSystemConfig Incoming Infos InfosAfter MaxHops NodeName Outgoing Revision Stats Status Usage WriteInfosAsJSON
		RegisterCallback RegisterSystemConfigCallback Watch WatchBatches
		Sync WaitFor WaitMissing WaitReady WaitRestored WaitRevision WaitStored
		Bar Bootstrap Gossip Join Leave Run SetNodeDescriptor SetResolvers Shutdown Start Stop Unbar`,
	"Node": `Addr Call Close Handle Members MembersVersion Subscribe WatchMembers`,
	"Key":  `Follow FollowFamily For Read ReadFamily ShowAsJSON String Suffix View WaitFor`,
}

// Most faults lie where one way to write meets another feature, so each new way must be added to the plans.
func TestEveryWayToWriteIsModeled(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: plays whole plans of deploys and faults")
	}
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	missing, node := map[string]bool{}, reflect.TypeFor[*gossip.Gossip]()
	for name, typ := range map[string]reflect.Type{
		"Gossip": node, "Node": reflect.TypeFor[*grapevine.Node](), "Key": reflect.TypeFor[gossip.Key[[]byte]](),
	} {
		exempt := strings.Fields(notWrites[name])
		for m := range typ.Methods() {
			if _, isPromoted := node.MethodByName(m.Name); !(name == "Node" && isPromoted) && !slices.Contains(exempt, m.Name) {
				missing[name+"."+m.Name] = true
			}
		}
		for _, method := range exempt {
			if _, ok := typ.MethodByName(method); !ok {
				t.Errorf("notWrites lists %s.%s, which does not exist", name, method)
			}
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[gossip.WriteOptions]()) {
		missing["WriteOptions."+field.Name] = true
	}

	// The plans are those of the default sample. A few of them are usually enough.
	const plans = 32
	for seed := uint64(1); seed <= plans && len(missing) > 0; seed++ {
		for name := range tryDeploys(t, presencePlanOf(seed)).exercised {
			delete(missing, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		t.Errorf("none of %d plans writes with %s; add it to ways or to a move, or to notWrites if it writes no entry", plans, name)
	}
}
