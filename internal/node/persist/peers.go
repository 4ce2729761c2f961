package persist

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

// peersKey is the Store key of the addresses of the most recent peers, which are stored as a peersValue in JSON.
const peersKey = "gossip.peers"

type peersValue struct {
	Version int          `json:"version"` // always peersVersion
	Peers   []storedPeer `json:"peers"`
	Alone   bool         `json:"alone,omitempty"` // the node was the only member; release 5 and earlier ignore this
}

type storedPeer struct {
	Network string `json:"network"`
	Address string `json:"address"`
}

const (
	peersVersion   = 1
	maxStoredPeers = 16      // more than the number of links of a typical node
	maxStoredAddr  = 255     // maximum bytes of network plus address; enough for any DNS name
	maxStoredBytes = 1 << 15 // maximum size of the value, allowing for JSON escaping of every byte

	// firstPeersWrite delays the write after the set of peers changes, so that other links have time to form.
	firstPeersWrite = 5 * time.Second

	// peersWriteInterval is the delay between one write of the peer addresses and the next.
	peersWriteInterval = time.Minute

	// peersReadDelay keeps the read of the peers out of a node's first start. That node has stored peers only if its
	// incarnation was lost, so it does not wait for them.
	peersReadDelay = time.Second

	// storedPeersWindow is how long the node waits for the peers of its previous run if its resolvers work but
	// return no other node. The node also keeps those peers as seeds for this long after its first link, because
	// after a restart of the whole cluster that link may reach only some of the nodes.
	storedPeersWindow = time.Minute
)

// Peers persists the addresses of the linked peers. After a restart, they serve as seeds if the resolvers
// fail or return no other node.
type Peers struct {
	writer

	current peerSet     // the peers of the latest links
	writing peerSet     // the value of the most recent write
	leaving bool        // whether Leave was called; p.current does not change after that
	members []wire.Addr // addresses of all members when Leave was called

	hasRunBefore bool    // whether the Store has the incarnation of an earlier run
	linkedOnce   bool    // whether this run has had a link
	forgotten    bool    // whether p.lastRun was discarded, which happens storedPeersWindow after the first link
	dueAt        int64   // monotonic time at which peersReadDelay ends, or 0
	readAt       int64   // monotonic time when the node began to read the Store, or 0
	isRead       bool    // whether that read has ended
	lastRun      peerSet // the value in the Store
	offered      bool    // whether lastRun has been passed to the core
	probed       bool    // whether p.probe has been called
}

// A peerSet is the decoded value of peersKey.
type peerSet struct {
	addrs []wire.Addr // sorted while the node runs
	alone bool        // the node was ready, and all other members had left
}

func (s peerSet) equal(t peerSet) bool { return s.alone == t.alone && slices.Equal(s.addrs, t.addrs) }

// LinksChanged schedules a write if the set of linked peers has changed.
//
// Losing the last link does not clear the stored peers, because the node needs them after a restart. The set is
// also frozen once the node starts to leave. If all nodes leave at the same time, at least one end of each link
// therefore remembers the other, and the cluster can re-form.
func (p *Peers) LinksChanged(links []core.LinkInfo) {
	if p.cfg.Store == nil || p.leaving {
		return
	}
	var linked []wire.Addr
	for _, k := range links {
		if k.Admitted && !k.Caller && !k.DialOnly && k.Addr != p.cfg.Addr && storable(k.Addr) {
			linked = append(linked, k.Addr)
		}
	}
	if len(linked) == 0 {
		return
	}
	slices.SortFunc(linked, wire.Addr.Compare)
	linked = slices.Compact(linked)
	p.current.addrs = linked[:min(len(linked), maxStoredPeers)]
	if !p.linkedOnce {
		p.linkedOnce = true
		p.cfg.Jobs.After(storedPeersWindow, p.forget)
	}
	if !p.current.equal(p.writing) {
		p.schedule(firstPeersWrite)
	}
}

// Check runs after the event loop has handled a message. alone reports whether the node is ready and is the only member. If it
// stops in that state, its next run need not wait for its former peers.
func (p *Peers) Check(alone bool) {
	if p.cfg.Store == nil || p.leaving {
		return
	}
	if p.hasRunBefore && p.linkedOnce && !p.offered && !p.probed && p.cfg.Core().FindsNoneReady() {
		p.probe()
	}
	if alone == p.current.alone {
		return
	}
	p.current.alone = alone
	if !p.linkedOnce && !p.lastRun.alone {
		p.current.addrs = p.lastRun.addrs // the node has waited for them in vain
	}
	if len(p.current.addrs) > 0 {
		p.schedule(firstPeersWrite)
	}
}

// prepare returns a function that persists the addresses of the linked peers, or nil if they have not changed since
// the last write.
func (p *Peers) prepare() func(context.Context) error {
	if p.current.equal(p.writing) {
		return nil
	}
	p.writing = p.current
	return p.put(p.current)
}

func (p *Peers) noteWritten(failed error) {
	if failed != nil {
		p.writing = peerSet{}
	}
	p.schedule(peersWriteInterval)
}

func (p *Peers) put(peers peerSet) func(context.Context) error {
	return func(ctx context.Context) error { return p.cfg.Store.Put(ctx, peersKey, encodePeers(peers)) }
}

// Leave records the members at the time when the node leaves. Waiting until shutdown would be too late: if all nodes
// leave at the same time, their descriptors are deleted by then.
func (p *Peers) Leave(members []wire.Addr) {
	if !p.leaving {
		p.leaving, p.members = true, members
	}
}

// writeFinal persists the addresses of the linked peers at shutdown. If there are fewer than maxStoredPeers, it
// adds the addresses of other live members up to that limit.
func (p *Peers) writeFinal(members []wire.Addr) {
	if len(p.current.addrs) == 0 {
		return
	}
	if p.leaving {
		members = p.members
	}
	addrs, own := slices.Clone(p.current.addrs), p.cfg.Addr
	for _, a := range members {
		if len(addrs) < maxStoredPeers && a != own && storable(a) && !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	p.startFinal(p.put(peerSet{addrs, p.current.alone}))
}

// forget discards the peers of the previous run, and withdraws them from the core's seeds.
func (p *Peers) forget() {
	p.lastRun, p.forgotten = peerSet{}, true
	if p.offered {
		p.cfg.SeedsChanged()
	}
}

// Previous returns the peers of the previous run, for use as seeds when the resolvers return no other node. The
// argument is true if any resolver has failed or is still running. The addresses are loaded by the first call, so the
// result is nil until they have arrived, and again after p.forget has been called.
//
// Discovery can lag, so a node that is not ready must ask those peers before it takes itself for the whole cluster. While
// they are being loaded, others is therefore SomeOthers. isPartial then keeps the node from becoming ready on its own for
// storedPeersWindow, unless they had all left. That wait is limited because they may not start until this node is ready.
func (p *Peers) Previous(failing bool) (addrs []wire.Addr, others core.Others, isPartial bool) {
	if p.cfg.Store == nil || p.forgotten {
		return nil, core.NoOthers, false
	}
	now := p.cfg.Jobs.Now().Mono
	if p.readAt == 0 && !p.hasRunBefore && !failing {
		if p.dueAt == 0 {
			p.dueAt = now + int64(peersReadDelay)
			p.cfg.Jobs.After(peersReadDelay, p.cfg.SeedsChanged)
		}
		if now < p.dueAt {
			return nil, core.NoOthers, false
		}
	}
	if p.readAt == 0 {
		p.readAt = now
		p.load(p.read)
	}
	if !failing && now-p.readAt >= int64(storedPeersWindow) {
		return nil, core.NoOthers, false
	}
	p.offered = p.offered || len(p.lastRun.addrs) > 0
	if !p.isRead && !p.cfg.Core().Ready() {
		return nil, core.SomeOthers, true
	}
	return p.lastRun.addrs, core.NoOthers, len(p.lastRun.addrs) > 0 && !p.lastRun.alone
}

// probe has the core probe the peers of the previous run. Nodes that restart together would otherwise take themselves for the
// whole cluster if their resolvers list only each other. They do not wait for the responses, because after an outage most of
// those addresses are gone, but they settle for longer than a probe takes.
func (p *Peers) probe() {
	p.probed = true
	p.load(func(peers peerSet, _ error) {
		if addrs := p.cfg.Core().UnknownAddrs(peers.addrs); len(addrs) > 0 {
			p.cfg.Step(core.Input{Kind: core.InRemembered, Addrs: addrs})
		}
	})
}

// load reads the stored peers in the background, logs any error, and calls done on the loop.
func (p *Peers) load(done func(peerSet, error)) {
	var peers peerSet
	p.cfg.Jobs.Background("read peers from the store", func() error {
		return infodb.ReadValue(p.cfg.Jobs.Context, p.cfg.Store, peersKey, func(value []byte) (err error) {
			if peers, err = decodePeers(value); err != nil {
				err = fmt.Errorf("%w: %w", storage.ErrDamaged, err)
			}
			return err
		})
	}, func(err error) {
		if err != nil {
			p.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "failed to load persisted peer addresses", Err: err})
		}
		done(peers, err)
	})
}

// read handles the stored peers that Previous has loaded, and passes their addresses to the core.
func (p *Peers) read(peers peerSet, failed error) {
	if failed != nil && !errors.Is(failed, storage.ErrDamaged) {
		p.readAt = 0 // read the Store again after the next resolver round
		return
	}
	p.isRead = true
	isUseful := len(peers.addrs) > 0 && !p.forgotten
	if isUseful {
		p.lastRun = peers
		p.cfg.Log.Report(nodelog.Event{Level: slog.LevelInfo, Args: []any{"peers", len(peers.addrs)},
			Text: "no seeds found; trying the peers of the previous run"})
		p.cfg.Jobs.After(storedPeersWindow, p.cfg.SeedsChanged)
	}
	if isUseful || !p.cfg.Core().Ready() {
		p.cfg.SeedsChanged()
	}
}

func encodePeers(peers peerSet) []byte {
	record := peersValue{Version: peersVersion, Alone: peers.alone}
	for _, a := range peers.addrs {
		record.Peers = append(record.Peers, storedPeer(a))
	}
	value, err := json.Marshal(record)
	if err != nil {
		panic(err) // cannot happen: the value contains only strings, a number and a boolean
	}
	return value
}

// decodePeers decodes the value stored under peersKey. It rejects any value that encodePeers would not have
// produced.
func decodePeers(value []byte) (peerSet, error) {
	if len(value) > maxStoredBytes {
		return peerSet{}, fmt.Errorf("%d bytes exceed the limit of %d", len(value), maxStoredBytes)
	}
	var record peersValue
	if err := json.Unmarshal(value, &record); err != nil {
		return peerSet{}, err
	}
	if record.Version != peersVersion {
		return peerSet{}, fmt.Errorf("unsupported format version %d, want %d", record.Version, peersVersion)
	}
	if len(record.Peers) > maxStoredPeers {
		return peerSet{}, fmt.Errorf("%d peers exceed the limit of %d", len(record.Peers), maxStoredPeers)
	}
	peers := peerSet{alone: record.Alone}
	for _, p := range record.Peers {
		a := wire.Addr(p)
		if !storable(a) {
			return peerSet{}, fmt.Errorf("bad address %.50q", p.Address)
		}
		peers.addrs = append(peers.addrs, a)
	}
	return peers, nil
}

// storable reports whether the address is valid and short enough to be persisted. The check is needed because a
// peer can advertise any address.
func storable(a wire.Addr) bool {
	return a.Address != "" && len(a.Network)+len(a.Address) <= maxStoredAddr &&
		utf8.ValidString(a.Network) && utf8.ValidString(a.Address)
}
