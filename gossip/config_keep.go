package gossip

import "slices"

// noEntries is the value of Config.KeepInfos that selects no entries. An empty list cannot have that meaning, because a list
// that a program computes may be empty by accident.
const noEntries = "-"

// keepsNone reports whether c.KeepInfos asks for no entries.
func (c *Config) keepsNone() bool { return slices.Equal(c.KeepInfos, []string{noEntries}) }

// keptPrefixes returns the prefixes of the keys that the node persists, or nil if it persists no entries.
func (c *Config) keptPrefixes() []string {
	switch {
	case c.Store == nil, c.keepsNone():
		return nil
	case len(c.KeepInfos) == 0:
		return []string{""}
	}
	return c.KeepInfos
}

// checkShared adds the problems of c.SharedStore to bad. The NodeID must have been derived from the Name.
func (c *Config) checkShared(bad *problems) {
	if !c.SharedStore {
		return
	}
	bad.addIf(c.Store == nil, "SharedStore without a Store")
	bad.addIf(c.keepsNone(), "SharedStore cannot be combined with the KeepInfos %q; leave out the Store on a node that persists no entries", noEntries)
	bad.addIf(c.ClusterID == "", "SharedStore requires a ClusterID, which keeps other clusters out of the Store")
	bad.addIf(c.KeepNodeID, "SharedStore cannot be combined with KeepNodeID, because a node needs its ID to find its part of the Store")
	bad.addIf(c.NodeID == 0 && !c.KeepNodeID, "SharedStore requires a Name or a NodeID")
}
