package core

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// rename gives the node another ID and descriptor, since another process keeps the ID that it had.
//
// Peers refuse an ID that changes on a link. So rename ends all links. The node sends nothing until
// the driver has made Outputs.Persist durable, which it does behind the new ID, and then joins anew.
func (c *Core) rename(cmd *Command) Problem {
	if c.left {
		return Left
	}
	c.renames = true
	for _, l := range c.links.all {
		if l.exchange == nil {
			c.end(l, 0)
		}
	}
	c.renames = false
	former := c.ownInfos.descriptor.Key
	c.node, c.trees.self, c.ownInfos.descriptor = 0, nil, ownInfo{}
	c.duplicates.endAt, c.duplicates.contested, c.duplicates.clockLate = 0, false, false
	c.setDescriptor(cmd)
	c.durable, c.out.Persist = false, c.inc
	if rec := c.store.Record(former); rec != nil {
		if _, ok := c.newcomers.drop(former); ok {
			c.out.Changes = append(c.out.Changes, Change{Kind: Updated, Record: rec})
		}
		c.memberChanged(rec, nil) // the former ID is that of a peer now
	}
	for o := range c.trees.allOrigins() {
		if o.own && o != c.trees.self {
			c.takeOver(o)
		}
	}
	return OK
}

// takeOver writes the infos of a former life of this process again, as those of the present one.
// They keep their age and their exact stamp: a higher one could undo a deletion of that version.
// The descriptor and the claims of the former ID are left to
// the process that keeps it.
func (c *Core) takeOver(former *origin) {
	for _, w := range slices.Clone(former.After(0)) {
		if !w.IsLast(former.Origin) || !former.Wrote(w.Key) {
			continue
		}
		rec := w.Key.Record
		if strings.HasPrefix(rec.Key(), syskeys.DescriptorPrefix) || strings.HasPrefix(rec.Key(), syskeys.ClaimPrefix) ||
			rec.State != wire.Live && rec.State != wire.Tombstone {
			continue
		}
		cmd := again(rec)
		cmd.Restored = rec.From == FromBase
		c.store.Disown(w.Key)
		c.writeAs(w.Key, cmd, rec.State, c.now.Mono-rec.Born)
	}
}
