package durabilitytest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

func TestWaitStoredReportsRefusalAndRecovers(t *testing.T) {
	run(t, 1, func(c *cluster) {
		g := c.App(0)
		refused := ""
		for i := 0; i < 100 && refused == ""; i++ {
			key := fmt.Sprint("config:", i)
			c.must(g.AddInfo(key, []byte("v"), 0))
			switch err := g.WaitStored(c.Context()); {
			case err == nil:
				c.want(key, "v")
			case errors.Is(err, gossip.ErrLimit):
				refused = key
			default:
				c.Fatal(err)
			}
		}
		if refused == "" {
			c.Fatal("WaitStored confirmed 100 keys, want ErrLimit")
		}
		c.want(refused, absent)

		c.put(0, "config:0", "updated") // a full node accepts updates
		c.delete(0, "config:1")
		c.put(0, refused, "v")
		c.Crash(0)
		c.start(0)
		c.RunFor(hour)
		c.want("config:0", "updated")
		c.want(refused, "v")
	}, withLimits(gossip.Limits{Infos: 50}))
}

func TestWaitStoredConfirmsWriteThatLost(t *testing.T) {
	run(t, 1, func(c *cluster) {
		c.put(0, "config:k", "v")
		c.putAt(0, "config:k", "default", time.Unix(1, 0))
		c.want("config:k", "v")
	})
}
