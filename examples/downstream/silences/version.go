//go:build !writeagain

package silences

import "github.com/grapevine-go/grapevine/gossip"

// version returns the timestamp and TTL with which to publish x. The TTL is measured from the timestamp.
func version(x Silence) gossip.Info {
	return gossip.Info{Stamp: x.Updated, TTL: x.Ends.Add(retention).Sub(x.Updated)}
}
