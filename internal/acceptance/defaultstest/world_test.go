package defaultstest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// A process is what the oracle knows of one call of Start. A time is zero until its event has happened.
type process struct {
	*nodeProcess
	machine, address string
	seeds            []string // the names of machines

	node                             *grapevine.Node // nil unless Start has succeeded
	began, running, stopping, exited time.Time
	hasCrashed                       bool
	closeErr                         error
	met                              map[string]bool // the addresses of the other nodes that it has listed as members
	held                             []*write        // the writes that the node showed when it stopped
}

func (p *process) isStarting() bool { return p.node == nil && p.exited.IsZero() }
func (p *process) isRunning() bool  { return p.node != nil && p.stopping.IsZero() }

func (p *process) isUnready() bool {
	return p.isStarting() || p.isRunning() && p.node.CheckReady() != nil
}

// shows reports whether the node reflects the write. The API does not show tombstones, so a node that has never had a
// key also reflects its deletion.
func (p *process) shows(wr *write) bool {
	_, err := p.node.GetInfo(wr.key)
	return (err != nil) == wr.isDelete
}

// A write is a Put or Delete that has returned nil. A key is put once, and deleted at most once.
type write struct {
	key          string
	isDelete     bool
	isSuperseded bool // a Delete of the key has been called
}

func (wr *write) String() string {
	if wr.isDelete {
		return "the deletion of " + wr.key
	}
	return wr.key
}

// A world has the steps of a run, and records what they did. It needs no lock, because the simulator runs one goroutine at a time.
type world struct {
	*site
	processes []*process
	writes    []*write
	keys      int
	healed    time.Duration // when the last cut ends
	hadFault  bool
}

// where returns the processes that satisfy f.
func (w *world) where(f func(*process) bool) []*process {
	return slices.DeleteFunc(slices.Clone(w.processes), func(p *process) bool { return !f(p) })
}

func (w *world) running() []*process { return w.where((*process).isRunning) }

// start calls Start in the background. As in the README, its context has no deadline.
func (w *world) start(machine string, seeds []string) *process {
	p := &process{machine: machine, address: w.address(machine), seeds: seeds, began: time.Now(), met: map[string]bool{}}
	cfg := grapevine.Config{Cluster: "demo", Seeds: w.addresses(seeds...)}
	w.Logf("%s starts at %s with the seeds %v", machine, p.address, seeds)
	w.processes = append(w.processes, p)
	p.nodeProcess = w.Launch(p.address, func(ctx context.Context, h *gossiptest.Host) (*grapevine.Node, error) {
		cfg.Host = h
		node, err := grapevine.Start(ctx, cfg)
		switch {
		case ctx.Err() != nil: // the run has ended
		case err != nil:
			p.exited = time.Now()
			w.Errorf("Start of %s failed: %v", machine, err)
		default:
			p.node, p.running = node, time.Now()
			w.Logf("%s runs, and has %v", machine, keysOf(p))
			w.checkStart(p)
			w.followMembers(p)
		}
		return node, err
	})
	return p
}

// followMembers keeps p.met up to date until the node stops.
func (w *world) followMembers(p *process) {
	changes := p.node.WatchMembers(w.Context())
	go func() {
		for e := range changes {
			if !p.hasCrashed && e.Member.Address != p.address {
				p.met[e.Member.Address] = true
			}
		}
	}()
}

func keysOf(p *process) []string { return slices.Sorted(maps.Keys(maps.Collect(p.node.Infos("k")))) }

// await reports whether Start has succeeded. It gives up once the network has been whole for two minutes.
func (w *world) await(p *process) bool {
	const patience = 2 * time.Minute
	for wait := patience; wait > 0; wait = w.healed + patience - w.Now() {
		if _, err := p.Wait(wait); !errors.Is(err, gossiptest.ErrStarting) {
			return err == nil
		}
	}
	return false
}

// An ending is a way in which a process ends.
type ending string

const (
	byClose     ending = "closes"
	byKill      ending = "is killed"
	byPowerLoss ending = "loses power"
)

// stop ends a running process. If shrinking omits a crash, the process closes instead.
func (w *world) stop(p *process, how ending) {
	noteHeld := func() {
		p.held = slices.DeleteFunc(slices.Clone(w.writes), func(wr *write) bool { return !p.shows(wr) })
	}
	p.stopping = time.Now()
	if how != byClose {
		w.Do(fmt.Sprintf("%s %s, and has %v", p.machine, how, keysOf(p)), func() {
			noteHeld()
			p.exited, p.hasCrashed, w.hadFault = p.stopping, true, true
			if how == byKill {
				p.Crash()
			} else {
				w.PowerOff(p.address)
			}
		})
	}
	if p.hasCrashed {
		return
	}
	w.Logf("%s closes, and has %v", p.machine, keysOf(p))
	p.closeErr = p.Stop()
	p.exited = time.Now()
	noteHeld() // a stopped node still answers reads, so this includes what it has received during Close
	w.Logf("%s has closed with %v: %v", p.machine, keysOf(p), p.closeErr)
}

// write puts a new key on a running process, or deletes the first key that the process has.
func (w *world) write(p *process, isDelete bool) {
	w.keys++
	wr := &write{key: fmt.Sprint("k", w.keys)}
	i := slices.IndexFunc(w.writes, func(old *write) bool { return isDelete && !old.isDelete && !old.isSuperseded && p.shows(old) })
	if i >= 0 {
		wr = &write{key: w.writes[i].key, isDelete: true}
	}
	w.Do(fmt.Sprintf("%s writes %v", p.machine, wr), func() {
		var err error
		if wr.isDelete {
			w.writes[i].isSuperseded = true
			err = p.node.Delete(w.Context(), wr.key, nil)
		} else {
			err = p.node.Put(w.Context(), wr.key, []byte("hello"), nil)
		}
		if err != nil {
			w.Errorf("%s refused %v: %v", p.machine, wr, err)
			return
		}
		w.writes = append(w.writes, wr)
	})
}

// cut separates the machines from all others for d. Cuts may overlap.
func (w *world) cut(d time.Duration, side ...string) {
	addresses := w.addresses(side...)
	w.Do(fmt.Sprintf("%v is cut off for %v", side, d), func() {
		w.hadFault, w.healed = true, max(w.healed, w.Now()+d)
		w.At(w.Now()+d, w.Partition(addresses...))
	})
}
