package core

import (
	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Base is what cores can begin with instead of with nothing: all that one has held, or a list of
// infos. It is immutable, and any number of cores share it. A core that begins with one is as if
// its first link had told it, but that nobody has become the parent of an origin's tree; it says
// nothing of it in its Changes.
type Base struct {
	*store.Base
	at      Now           // when it was as it is
	clock   wire.Stamp    // newest one given or seen
	members *overlay.Base // all of them; the nodes that begin with it are among them
}

// NewBase returns a base of live infos with different keys. For each origin in the list, the list has
// all writes of that origin up to the highest Seq. The times of the records count from at.
func NewBase(at Now, records []Record) *Base {
	b := &Base{Base: store.NewBase(records), at: at}
	for _, rec := range records {
		if store.CompareStamp(rec.Stamp, b.clock) > 0 {
			b.clock = rec.Stamp
		}
	}
	b.addMembers()
	return b
}

// addMembers adds the members whose descriptors are in the base, and which of them are suspected.
func (b *Base) addMembers() {
	var members []overlay.Member
	for _, rec := range b.Live() {
		if d := descriptorOf(rec); d != nil {
			said := b.Record(syskeys.Suspicion(rec.Node, rec.Stamp.Wall))
			members = append(members, memberOf(rec, d, said != nil && said.State == wire.Live))
		}
	}
	b.members = overlay.NewBase(members)
}

// Members lists the nodes whose descriptors are live in the base, in the order of the ring.
func (b *Base) Members() []uint64 { return b.members.Nodes() }

// Degree returns how many links a node wants in a network of n.
func Degree(n int) int { return overlay.Degree(n) }
