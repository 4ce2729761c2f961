package gossip

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func barKey(id NodeID) string { return MakeKey(KeyBarredPrefix, fmt.Sprint(uint64(id))) }

// Bar ends the membership of a node for good, for example because its machine was stolen or taken
// out of service. All other nodes end their links to it and refuse new ones. Its Run ends with an
// error that wraps ErrBarred and has why, which is text for people.
//
// The node stays barred until [Gossip.Unbar], as long as some node holds the info that says so. Name
// KeyBarredPrefix in Config.KeepInfos to have that survive a stop of all nodes.
//
// Bar refuses an ID, not a certificate. So set Admission.NodeID, too: otherwise, a thief can use the
// certificate of the barred node with another ID.
//
// The error wraps ErrConfig for ID 0, or is as that of AddInfo. Like AddInfo, Bar never blocks.
func (g *Gossip) Bar(id NodeID, why string) error {
	if id == 0 {
		return fmt.Errorf("bar node: %w: 0 is not a valid node ID", ErrConfig)
	}
	return g.AddInfo(barKey(id), []byte(why), 0)
}

// Unbar lets a node in again, once it is started anew. The error is as that of DeleteInfo.
func (g *Gossip) Unbar(id NodeID) error { return g.DeleteInfo(barKey(id)) }

// refusalOf returns why the node refuses the peer that has sent f over k; 0: it does not. Only a
// frame that says who the peer is can have it refused.
func (g *Gossip) refusalOf(k *link, f *wire.Frame) wire.Refusal {
	if f.Hello == nil && f.Exchange == nil {
		return 0
	}
	if g.isBarred(f.NodeID) {
		return wire.Barred
	}
	if _, isLocal := k.conn.(*call); isLocal {
		return 0 // the program that has received the request knows who asks
	}
	refusal := wire.NotMember // if NodeID panics
	if err := tasks.Guard(func() error {
		refusal = g.cfg.Admission.refusal(k.names, NodeID(f.NodeID))
		return nil
	}); err != nil {
		g.report(logEvent{level: slog.LevelError, text: "Admission.NodeID panicked", peer: k.peer(), err: err})
	}
	return refusal
}

func (g *Gossip) barsSelf(key string) bool {
	return strings.HasPrefix(key, KeyBarredPrefix+separator) && key == barKey(g.GetNodeID())
}

func (g *Gossip) isBarred(id uint64) bool {
	return readindex.IsLive(g.records.Get(barKey(NodeID(id))), g.now().Mono)
}
