package gossip

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

// peersKey is the key in the Store for the addresses of the last peers. The value is a peersValue in JSON.
const peersKey = "gossip.peers"

type peersValue struct {
	Version int          `json:"version"` // peersVersion
	Peers   []storedPeer `json:"peers"`
}

type storedPeer struct {
	Network string `json:"network"`
	Address string `json:"address"`
}

const (
	peersVersion   = 1
	maxStoredPeers = 16      // more than most nodes have links
	maxStoredAddr  = 255     // bytes of network and address together; a DNS name is no longer
	maxStoredBytes = 1 << 15 // of the whole value, even if JSON escapes every byte

	// firstPeersWrite is the time from the first link to the first write. It gives other links time to form.
	firstPeersWrite = 5 * time.Second

	// peersWriteInterval is the time between two writes.
	peersWriteInterval = time.Minute

	// peersReadDelay is how long the node waits for its resolvers to name others before it reads
	// the stored peers. The first node of a network needs none.
	peersReadDelay = time.Second

	// storedPeersWindow is how long the node tries stored peers while its resolvers answer and name nobody
	// else, and at most how long after its first link. If all nodes have restarted, that link may lead
	// to a part of the network only.
	storedPeersWindow = time.Minute
)

// storedPeers keeps the addresses of linked peers in the Store. If resolvers fail or name nobody
// else, those of the last run stand in. It belongs to the loop.
type storedPeers struct {
	storeWriter

	linked  []wire.Addr // addresses of the linked peers, sorted
	writing []wire.Addr // addresses of the last write
	leaving bool        // Leave was called: linked stays as it was
	members []wire.Addr // addresses of all members at that time

	linkedOnce bool        // this run has had a link
	forgotten  bool        // that was storedPeersWindow ago: lastRun is no longer needed
	aloneSince int64       // Mono of the first answers that named nobody else; 0: none
	readAt     int64       // Mono of reading the Store; 0: not yet
	lastRun    []wire.Addr // peers of the last run
	offered    bool        // the core has got these
}

func newStoredPeers(l *loop) *storedPeers {
	p := new(storedPeers)
	p.storeWriter = storeWriter{loop: l, name: "put peers into the store", lock: make(chan struct{}, 1),
		failure:    logEvent{level: slog.LevelWarn, text: "failed to persist peer addresses"},
		minBackoff: peersWriteInterval, maxBackoff: peersWriteInterval,
		prepare: p.write, written: p.noteWritten,
	}
	return p
}

// linksChanged schedules a write if the linked peers have changed. A node without links keeps the
// stored peers: it needs them after a restart. One that leaves keeps those that it had then. So if all
// nodes leave at once, at least one end of each link remembers the other, and they find each other again.
func (p *storedPeers) linksChanged() {
	if p.g.cfg.Store == nil || p.leaving {
		return
	}
	var linked []wire.Addr
	for _, k := range p.state.links {
		if k.Admitted && !k.Caller && k.Addr != toWire(p.g.addr) && storable(k.Addr) {
			linked = append(linked, k.Addr)
		}
	}
	if len(linked) == 0 {
		return
	}
	slices.SortFunc(linked, compareAddrs)
	linked = slices.Compact(linked)
	p.linked = linked[:min(len(linked), maxStoredPeers)]
	if !p.linkedOnce {
		p.linkedOnce = true
		p.after(storedPeersWindow, p.forget)
	}
	if !slices.Equal(p.linked, p.writing) {
		p.schedule(firstPeersWrite)
	}
}

// write returns what writes the addresses of the linked peers, nil if the last write had the same.
func (p *storedPeers) write() func(context.Context) error {
	if slices.Equal(p.linked, p.writing) {
		return nil
	}
	p.writing = p.linked
	return p.put(p.linked)
}

func (p *storedPeers) noteWritten(failed error) {
	if failed != nil {
		p.writing = nil
	}
	p.schedule(peersWriteInterval)
}

func (p *storedPeers) put(addrs []wire.Addr) func(context.Context) error {
	return func(ctx context.Context) error { return p.g.cfg.Store.Put(ctx, peersKey, encodePeers(addrs)) }
}

// leave notes the members that there are when the node leaves. If all nodes leave at once, they have deleted
// their descriptors before the last one stops.
func (p *storedPeers) leave(members []wire.Addr) {
	if !p.leaving {
		p.leaving, p.members = true, members
	}
}

// writeFinal writes the addresses of the linked peers as the node stops, and those of other live
// members if there is room.
func (p *storedPeers) writeFinal(members []wire.Addr) {
	if len(p.linked) == 0 {
		return
	}
	if p.leaving {
		members = p.members
	}
	addrs, own := slices.Clone(p.linked), toWire(p.g.addr)
	for _, a := range members {
		if len(addrs) < maxStoredPeers && a != own && storable(a) && !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	p.startFinal(p.put(addrs))
}

// forget has the core forget the peers of the last run that no resolver names.
func (p *storedPeers) forget() {
	p.lastRun, p.forgotten = nil, true
	if p.offered {
		p.resolvers.resend()
	}
}

// previous returns the peers of the last run, if resolvers fail or name nobody else, until
// forget. The first call reads the Store: at once if a resolver is failing, else after
// peersReadDelay. It returns nil then, and read passes the peers to the core.
func (p *storedPeers) previous(failing bool) []wire.Addr {
	if p.g.cfg.Store == nil || p.forgotten {
		return nil
	}
	now := p.g.now().Mono
	if p.readAt == 0 && !failing {
		if p.aloneSince == 0 {
			p.aloneSince = now
			p.after(peersReadDelay, p.resolvers.resend)
		}
		if now-p.aloneSince < int64(peersReadDelay) {
			return nil
		}
	}
	if p.readAt == 0 {
		p.readAt = now
		var peers []wire.Addr
		p.background("read peers from the store", func() error {
			return infodb.ReadValue(p.ctx, p.g.cfg.Store, peersKey, func(value []byte) (err error) {
				if peers, err = decodePeers(value); err != nil {
					err = fmt.Errorf("%w: %w", storage.ErrDamaged, err)
				}
				return err
			})
		}, func(err error) { p.read(peers, err) })
	}
	if !failing && now-p.readAt > int64(storedPeersWindow) {
		return nil
	}
	p.offered = p.offered || len(p.lastRun) > 0
	return p.lastRun
}

// read keeps the peers of the last run, and passes them to the core.
func (p *storedPeers) read(peers []wire.Addr, failed error) {
	switch {
	case failed != nil:
		if !errors.Is(failed, storage.ErrDamaged) {
			p.readAt = 0 // the next answers of the resolvers have the Store read again
		}
		p.report(logEvent{level: slog.LevelWarn, text: "failed to load persisted peer addresses", err: failed})
	case len(peers) > 0 && !p.forgotten:
		p.lastRun = peers
		p.report(logEvent{level: slog.LevelInfo, args: []any{"peers", len(peers)},
			text: "no seeds found; trying the peers of the previous run"})
		p.resolvers.resend()
	}
}

func encodePeers(addrs []wire.Addr) []byte {
	record := peersValue{Version: peersVersion}
	for _, a := range addrs {
		record.Peers = append(record.Peers, storedPeer(a))
	}
	value, err := json.Marshal(record)
	if err != nil {
		panic(err) // cannot happen: the value has only strings and a number
	}
	return value
}

// decodePeers returns the addresses in a stored value. A value that this release would not have
// written is an error.
func decodePeers(value []byte) ([]wire.Addr, error) {
	if len(value) > maxStoredBytes {
		return nil, fmt.Errorf("%d bytes exceed the limit of %d", len(value), maxStoredBytes)
	}
	var record peersValue
	if err := json.Unmarshal(value, &record); err != nil {
		return nil, err
	}
	if record.Version != peersVersion {
		return nil, fmt.Errorf("unsupported format version %d, want %d", record.Version, peersVersion)
	}
	if len(record.Peers) > maxStoredPeers {
		return nil, fmt.Errorf("%d peers exceed the limit of %d", len(record.Peers), maxStoredPeers)
	}
	var addrs []wire.Addr
	for _, p := range record.Peers {
		a := wire.Addr(p)
		if !storable(a) {
			return nil, fmt.Errorf("bad address %.50q", p.Address)
		}
		addrs = append(addrs, a)
	}
	return addrs, nil
}

// storable reports whether a may be stored. Peers choose the addresses they advertise, so they are checked.
func storable(a wire.Addr) bool {
	return a.Address != "" && len(a.Network)+len(a.Address) <= maxStoredAddr &&
		utf8.ValidString(a.Network) && utf8.ValidString(a.Address)
}
