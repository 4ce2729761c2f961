//go:build writeagain

package silences

import (
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// version is a deliberately buggy variant that omits the timestamp, so x is published as if it were new. After a
// restart, a stale silence then overwrites newer versions on other servers. TestVersionsAreNeeded checks that the
// tests catch this.
func version(x Silence) gossip.Info { return gossip.Info{TTL: time.Until(x.Ends.Add(retention))} }
