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

	// peersReadDelay is how long the node waits for its resolvers to return another node before it falls back to
	// the stored peers.
	peersReadDelay = time.Second

	// storedPeersWindow is how long the node keeps dialing the peers of its previous run if its resolvers work but
	// return no other node. The node also keeps those peers as seeds for this long after its first link, because
	// after a restart of the whole cluster that link may reach only some of the nodes.
	storedPeersWindow = time.Minute
)

// Peers persists the addresses of the linked peers. After a restart, they serve as seeds if the resolvers
// fail or return no other node.
type Peers struct {
	writer

	linked  []wire.Addr // sorted addresses of the linked peers
	writing []wire.Addr // addresses passed to the most recent write
	leaving bool        // whether Leave was called; p.linked does not change after that
	members []wire.Addr // addresses of all members when Leave was called

	linkedOnce bool        // whether this run has had a link
	forgotten  bool        // whether p.lastRun was discarded, which happens storedPeersWindow after the first link
	aloneSince int64       // monotonic time when the resolvers first returned no other node, or 0
	readAt     int64       // monotonic time when the Store was read, or 0 if it has not been
	lastRun    []wire.Addr // peer addresses loaded from the Store
	offered    bool        // whether lastRun has been passed to the core
}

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
	p.linked = linked[:min(len(linked), maxStoredPeers)]
	if !p.linkedOnce {
		p.linkedOnce = true
		p.cfg.Jobs.After(storedPeersWindow, p.forget)
	}
	if !slices.Equal(p.linked, p.writing) {
		p.schedule(firstPeersWrite)
	}
}

// prepare returns a function that persists the addresses of the linked peers, or nil if they have not changed since
// the last write.
func (p *Peers) prepare() func(context.Context) error {
	if slices.Equal(p.linked, p.writing) {
		return nil
	}
	p.writing = p.linked
	return p.put(p.linked)
}

func (p *Peers) noteWritten(failed error) {
	if failed != nil {
		p.writing = nil
	}
	p.schedule(peersWriteInterval)
}

func (p *Peers) put(addrs []wire.Addr) func(context.Context) error {
	return func(ctx context.Context) error { return p.cfg.Store.Put(ctx, peersKey, encodePeers(addrs)) }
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
	if len(p.linked) == 0 {
		return
	}
	if p.leaving {
		members = p.members
	}
	addrs, own := slices.Clone(p.linked), p.cfg.Addr
	for _, a := range members {
		if len(addrs) < maxStoredPeers && a != own && storable(a) && !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	p.startFinal(p.put(addrs))
}

// forget discards the peers of the previous run, and withdraws them from the core's seeds.
func (p *Peers) forget() {
	p.lastRun, p.forgotten = nil, true
	if p.offered {
		p.cfg.SeedsChanged()
	}
}

// Previous returns the peers of the previous run, for use as seeds when the resolvers return no other node. The
// argument is true if any resolver has failed or is still running.
//
// The addresses are loaded lazily: immediately if the argument is true, and otherwise after peersReadDelay. The
// result is nil until they are loaded, and again after p.forget has been called.
func (p *Peers) Previous(failing bool) []wire.Addr {
	if p.cfg.Store == nil || p.forgotten {
		return nil
	}
	now := p.cfg.Jobs.Now().Mono
	if p.readAt == 0 && !failing {
		if p.aloneSince == 0 {
			p.aloneSince = now
			p.cfg.Jobs.After(peersReadDelay, p.cfg.SeedsChanged)
		}
		if now-p.aloneSince < int64(peersReadDelay) {
			return nil
		}
	}
	if p.readAt == 0 {
		p.readAt = now
		var peers []wire.Addr
		p.cfg.Jobs.Background("read peers from the store", func() error {
			return infodb.ReadValue(p.cfg.Jobs.Context, p.cfg.Store, peersKey, func(value []byte) (err error) {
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

// read handles the result of loading the stored peers, and passes their addresses to the core.
func (p *Peers) read(peers []wire.Addr, failed error) {
	switch {
	case failed != nil:
		if !errors.Is(failed, storage.ErrDamaged) {
			p.readAt = 0 // read the Store again after the next resolver round
		}
		p.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "failed to load persisted peer addresses", Err: failed})
	case len(peers) > 0 && !p.forgotten:
		p.lastRun = peers
		p.cfg.Log.Report(nodelog.Event{Level: slog.LevelInfo, Args: []any{"peers", len(peers)},
			Text: "no seeds found; trying the peers of the previous run"})
		p.cfg.SeedsChanged()
	}
}

func encodePeers(addrs []wire.Addr) []byte {
	record := peersValue{Version: peersVersion}
	for _, a := range addrs {
		record.Peers = append(record.Peers, storedPeer(a))
	}
	value, err := json.Marshal(record)
	if err != nil {
		panic(err) // cannot happen: the value contains only strings and a number
	}
	return value
}

// decodePeers decodes the value stored under peersKey. It rejects any value that encodePeers would not have
// produced.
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

// storable reports whether the address is valid and short enough to be persisted. The check is needed because a
// peer can advertise any address.
func storable(a wire.Addr) bool {
	return a.Address != "" && len(a.Network)+len(a.Address) <= maxStoredAddr &&
		utf8.ValidString(a.Network) && utf8.ValidString(a.Address)
}
