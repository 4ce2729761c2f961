// Package tracehash hashes the inputs and outputs of a node's protocol state machine (its core), so that two
// simulations can be compared.
//
// The functions name every field that they hash. Renaming a field or adding an unused one therefore leaves all
// hashes unchanged. TestEveryFieldIsHashed fails for a field that is neither hashed nor listed there as ignored.
package tracehash

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// OnStep, if not nil, is called by Step. It lets a test observe simulations that
// other packages create internally. The test must not run in parallel with any
// other simulation.
var OnStep func(node int, hash uint64, now core.Now, in *core.Input, out *core.Outputs)

// Step adds one step of a node's core to the hash h and returns the new hash.
// epoch is the wall time, in nanoseconds, at monotonic time 0. raw is the
// encoding of in.Frame, or nil to leave the frame out.
func Step(h uint64, node int, epoch int64, now core.Now, in *core.Input, raw []byte, out *core.Outputs) uint64 {
	h = mix(h, uint64(now.Mono), uint64(now.Wall-epoch-now.Mono))
	h = mixOutputs(simnet.MixBytes(mixInput(h, in), raw), out)
	if OnStep != nil {
		input := *in // passing in itself would move every input of every simulation to the heap
		OnStep(node, h, now, &input, out)
	}
	return h
}

func mixInput(h uint64, in *core.Input) uint64 {
	h = mix(h, pack(in.Kind, in.Reason)|flags(in.MayBeTunnel, in.CannotStore, in.IsHeld, in.IsLocal, in.IsVacant, in.More, in.IsPartial)<<16|uint64(in.Others)<<8, pack(in.Link, in.Dial), in.Incarnation)
	for _, a := range slices.Concat(in.Addrs, in.Unlisted) {
		h = mixAddr(h, a)
	}
	for _, host := range in.Hosts {
		h = simnet.MixBytes(h, host)
	}
	h = mix(h, in.Owners...)
	if c := in.Command; c != nil {
		h = mix(h, uint64(c.Op), c.Node, uint64(c.TTL), uint64(c.Stamp.Wall), uint64(c.Stamp.Logical), uint64(c.Age), uint64(c.At),
			uint64(c.Replicas), uint64(c.Resolvers), flags(c.Forced, c.Unseen, c.Restored, c.BeforeStart, c.Promised, c.Stays, c.Reserve, c.IsShare,
				c.Bounded, c.Repairs, c.Undeletes))
		h = simnet.MixBytes(simnet.MixBytes(h, c.Key), c.Value)
	}
	return h
}

func mixOutputs(h uint64, o *core.Outputs) uint64 {
	h = mix(h, pack(len(o.Sends), len(o.Dials)), pack(len(o.Closes), len(o.Changes)), pack(len(o.Events), len(o.Replies)))
	for _, s := range o.Sends {
		h = simnet.MixBytes(mix(h, uint64(s.Link)), s.Frame)
	}
	for _, d := range o.Dials {
		h = mixAddr(mix(h, uint64(d.ID)|flags(d.MayMeetStranger)<<63, uint64(d.Timeout)), d.Addr)
	}
	for _, c := range o.Closes {
		h = mix(h, pack(c.Link, c.Reason))
	}
	for _, c := range o.Changes {
		r := c.Record
		h = mix(h, pack(c.Kind, r.Class)|flags(c.Redundant, r.Amended, r.Again)<<16, Identity(r), pack(r.Hops, r.From),
			uint64(r.Born), uint64(r.Taken), uint64(r.Keep()), uint64(r.Horizon()))
	}
	for i := range o.Events {
		e := &o.Events[i]
		h = mix(h, pack(e.Kind, e.Link), e.Node, uint64(e.Refusal)^uint64(e.Origins)<<32, uint64(e.Count), uint64(e.Offset), pack(e.Down, e.Reason))
		h = simnet.MixBytes(simnet.MixBytes(mixAddr(h, e.Addr), e.Text), e.Cluster) // Text is a key or a cluster ID, not a message
	}
	for _, r := range o.Replies {
		h = mix(h, pack(r.Err, r.Peers)|flags(r.Unconfirmed)<<16)
	}
	if o.Owner != (wire.Addr{}) {
		h = mixAddr(h, o.Owner)
	}
	return mix(h, o.Persist, pack(flags(o.Flush, o.Resolve, o.Links), o.Fatal), uint64(o.Next))
}

// Identity returns a hash of the fields of a record that are the same on every node. It leaves out the fields
// [core.Record.Keep] and [core.Record.Horizon], because a node may increase them when records conflict.
func Identity(r *core.Record) uint64 {
	h := mix(r.Node, r.Incarnation, r.Seq, uint64(r.Stamp().Wall), uint64(r.Stamp().Logical), pack(r.State, r.Body().Tag), uint64(r.TTL()))
	return simnet.MixBytes(simnet.MixBytes(h, r.Key()), r.Value())
}

func mix(h uint64, words ...uint64) uint64 {
	for _, w := range words {
		h = simnet.Mix(h, w)
	}
	return h
}

func mixAddr(h uint64, a wire.Addr) uint64 {
	return simnet.MixBytes(simnet.MixBytes(h, a.Network), a.Address)
}

type integer interface {
	~int | ~int32 | ~uint8 | ~uint32 | ~uint64
}

// pack combines two values of up to 32 bits into one word.
func pack[A, B integer](hi A, lo B) uint64 { return uint64(hi)<<32 | uint64(uint32(lo)) }

// flags returns a word with one bit for each argument.
func flags(bits ...bool) (word uint64) {
	for _, b := range bits {
		word <<= 1
		if b {
			word |= 1
		}
	}
	return word
}
