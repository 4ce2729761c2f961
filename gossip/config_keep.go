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
