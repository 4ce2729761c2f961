package persist

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/storage"
)

// A readState is the progress of the read of the stored peers. A node that joins through its seeds never reads them.
type readState uint8

const (
	unread     readState = iota
	readBegun            // a read is in progress, or will be repeated
	readIsDone           // Peers.lastRun is valid; it is empty if the value is absent or damaged
)

const readFailed = "failed to load persisted peer addresses"

// readPauses are the delays after failed reads of the stored peers.
var readPauses = backoff.New(250*time.Millisecond, 4*time.Second)

// awaitsRead reports whether the node needs the stored peers and does not have them yet. It must then neither overwrite
// them nor conclude that it had no peers.
func (p *Peers) awaitsRead() bool { return p.reading == readBegun && !p.forgotten }

// load begins to read the stored peers, unless that has already happened.
func (p *Peers) load() {
	if p.reading == unread {
		p.reading = readBegun
		p.read()
	}
}

// read reads the stored peers in the background. After a failure, it tries again for as long as the node needs them.
func (p *Peers) read() {
	if p.forgotten {
		return
	}
	var peers peerSet
	if p.reader == nil { // a write may be using p.store
		w := newWatchdog(p.cfg)
		p.reader = &w
	}
	store := p.reader.store
	p.reader.watch()
	p.cfg.Jobs.Background("read peers from the store", func() error {
		return infodb.ReadValue(p.cfg.Jobs.Context, store, peersKey, func(value []byte) (err error) {
			if peers, err = decodePeers(value); err != nil {
				err = fmt.Errorf("%w: %w", storage.ErrDamaged, err)
			}
			return err
		})
	}, func(err error) {
		p.reader.unwatch(err)
		err = store.explain(err)
		if err != nil {
			p.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: readFailed, Err: err})
		}
		if err != nil && !errors.Is(err, storage.ErrDamaged) {
			p.askedAt = 0 // the wait for the peers has not begun
			p.readPause = readPauses.After(p.readPause)
			p.cfg.Jobs.After(p.readPause, p.read)
			return
		}
		p.reading = readIsDone
		p.lastRun = peers
		p.useLastRun()
		p.scheduleIfChanged()
	})
}
