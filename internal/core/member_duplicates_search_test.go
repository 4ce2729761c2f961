package core_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// An unevenWorld is a world in which each direction of each connection has its own delay, and in which a node may take time
// to persist its incarnation.
type unevenWorld struct {
	*world
	rng       *rand.Rand
	maxDelay  int64
	flights   [][2]flight // by connection and side
	storeTime []int64     // how long each node takes to persist an incarnation
	storedAt  []int64     // when each node's pending write ends, or 0
}

// A flight is one direction of a connection.
type flight struct {
	delay  int64
	at     int64 // when the next frames arrive, or 0
	frames int   // how many frames arrive then; a close counts as one
}

func newUnevenWorld(w *world, rng *rand.Rand, maxDelay int64) *unevenWorld {
	u := &unevenWorld{world: w, rng: rng, maxDelay: maxDelay, storeTime: make([]int64, len(w.nodes)), storedAt: make([]int64, len(w.nodes))}
	w.manualPersist, w.staysOnTime = true, true
	w.watch = func(i int, _ core.Input, out *core.Outputs) {
		if out.Persist != 0 {
			u.storedAt[i] = w.now + u.storeTime[i]
		}
	}
	return u
}

// schedule gives an arrival time to the frames that have been sent, and returns the time of the next event, up to end.
func (u *unevenWorld) schedule(end int64) int64 {
	for len(u.flights) < len(u.conns) {
		u.flights = append(u.flights, [2]flight{{delay: ms + u.rng.Int64N(u.maxDelay)}, {delay: ms + u.rng.Int64N(u.maxDelay)}})
	}
	times := []int64{end}
	for k := range u.conns {
		for s := range 2 {
			f, from, to := &u.flights[k][s], &u.conns[k].ends[s], &u.conns[k].ends[1-s]
			if f.at == 0 && (len(from.out) > 0 || from.fin && to.up) {
				f.at, f.frames = u.now+f.delay, max(1, len(from.out))
			}
			times = append(times, f.at)
		}
	}
	for _, i := range u.running(1) {
		times = append(times, u.nodes[i].next, u.storedAt[i])
	}
	for _, at := range times {
		if at != 0 {
			end = min(end, at)
		}
	}
	return end
}

// run advances time by d nanoseconds.
func (u *unevenWorld) run(d int64) {
	for end := u.now + d; u.now < end; {
		if at := u.schedule(end); at > u.now {
			u.now, u.steps = at, 0
		}
		for k := range u.flights {
			for s := range 2 {
				if f := &u.flights[k][s]; f.at != 0 && f.at <= u.now {
					f.at = 0
					for range f.frames {
						u.deliver(k, s)
					}
				}
			}
		}
		for _, i := range u.running(1) {
			if at := u.storedAt[i]; at != 0 && at <= u.now {
				u.storedAt[i] = 0
				u.finishPersist(i)
				u.drain()
			}
			if at := u.nodes[i].next; at != 0 && at <= u.now {
				u.do(i, core.Input{Kind: core.InDeadline})
			}
		}
	}
}

// A meeting is a family of runs in which processes with one ID start alone, and later learn of each other.
type meeting struct {
	name      string
	processes int
	peers     int  // the number of other nodes, which the processes may dial too
	oneDials  bool // only one process gets the addresses of the others
	indirect  bool // the processes get only the addresses of the other nodes
	slowStore bool
	renames   bool // a process that loses takes another ID
}

// holders runs the meeting, and returns the processes that have the contested ID in the end.
func (m meeting) holders(seed uint64) (holders []int) {
	rng := rand.New(rand.NewPCG(seed, 0))
	oneOf := func(values ...int64) int64 { return values[rng.IntN(len(values))] }
	first := m.peers + 1
	u := newUnevenWorld(nodesWithOneID(m.peers+m.processes, first, seed), rng, oneOf(ms, 20*ms, 400*ms))
	for i := 1; i < first; i++ {
		u.launch(i)
	}
	for i := first; i < len(u.nodes); i++ {
		n := &u.nodes[i]
		n.seeds, n.skew = nil, oneOf(0, 0, 300*ms, -300*ms, -8*second)
		if m.slowStore {
			u.storeTime[i] = oneOf(0, 50*ms, 700*ms, 2*second, 4*second)
		}
		if m.renames {
			n.spareID = uint64(100 + i)
		}
		u.run(oneOf(0, ms, 100*ms, 3*second, 20*second))
		u.launch(i)
	}
	// A process stops counting as new after five seconds.
	u.run(oneOf(0, second, 5*second-rng.Int64N(3*u.maxDelay), 5*second-rng.Int64N(3*u.maxDelay), 20*second))

	for nth, k := range rng.Perm(m.processes) {
		n := &u.nodes[first+k]
		for j := 1; j < len(u.nodes); j++ {
			if j < first || j != first+k && !m.indirect && (nth == 0 || !m.oneDials) {
				n.seeds = append(n.seeds, addrOf(uint64(j)))
			}
		}
		if n.up && len(n.seeds) > 0 {
			u.command(first+k, core.Command{Op: core.OpResolvers, Resolvers: 1})
			if rng.IntN(2) == 0 { // dial all seeds concurrently
				for _, addr := range n.seeds {
					u.do(first+k, core.Input{Kind: core.InJoin, Addrs: []wire.Addr{addr}})
				}
			}
		}
		u.run(oneOf(0, 0, rng.Int64N(2*u.maxDelay)))
	}
	u.run(40 * second)
	for _, i := range u.running(first) {
		if u.nodes[i].cfg.Node == uint64(first) {
			holders = append(holders, i)
		}
	}
	return holders
}

// Processes with one ID have been alone for a while, and then meet. Exactly one must keep the ID, whatever the delays,
// their ages and their clocks.
func TestOneProcessKeepsIDAfterMeeting(t *testing.T) {
	for _, m := range []meeting{
		{name: "both dial", processes: 2},
		{name: "one dials", processes: 2, oneDials: true},
		{name: "both dial, slow stores", processes: 2, slowStore: true},
		{name: "one dials, slow stores", processes: 2, oneDials: true, slowStore: true},
		{name: "the loser takes another ID", processes: 2, renames: true},
		{name: "three", processes: 3},
		{name: "three, slow stores", processes: 3, slowStore: true},
		{name: "with peers", processes: 2, peers: 2},
		{name: "with peers, slow stores", processes: 2, peers: 2, slowStore: true},
		{name: "with peers, the loser takes another ID", processes: 2, peers: 2, renames: true},
		{name: "through peers", processes: 2, peers: 2, indirect: true},
		{name: "through peers, slow stores", processes: 2, peers: 2, indirect: true, slowStore: true},
		{name: "three with a peer, slow stores", processes: 3, peers: 1, slowStore: true},
	} {
		t.Run(m.name, func(t *testing.T) {
			var none, several []uint64
			seeds := shortrun.Size[uint64](500, 20)
			for seed := range seeds {
				switch n := len(m.holders(seed)); {
				case n == 0:
					none = append(none, seed)
				case n > 1:
					several = append(several, seed)
				}
			}
			if len(none)+len(several) > 0 {
				t.Errorf("of %d runs, no process keeps the ID in %d (seeds %.40s), and several do in %d (seeds %.40s); want one",
					seeds, len(none), fmt.Sprint(none), len(several), fmt.Sprint(several))
			}
		})
	}
}
