package bottlenecktest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	network   = "narrow" // of every address
	keyPrefix = "test/"
	seeds     = 3 // the first nodes are the seeds
)

type nodeConfig struct {
	name       string
	transport  transport.Transport
	seeds      []string
	isDialOnly bool
	ping, dial time.Duration // the timers; 0 means the default
}

// A layout describes a cluster and its bottleneck.
type layout struct {
	nodes    int
	capacity float64 // per second
	unit     unit

	allSeeds bool // every node is a seed, as behind one DNS name
	aliases  bool // the seeds are given by other addresses than they advertise
	anySeed  bool // the only seed is "*", which needs a broker
	hasSites bool // only the traffic between two sites is limited; see betweenSites
	dialOnly bool // all nodes but the seeds are dial-only
}

func (l layout) String() string {
	name := fmt.Sprintf("%d_nodes_%.0f_%s", l.nodes, l.capacity, l.unit)
	if l.aliases {
		name += "_aliases"
	}
	if l.anySeed {
		name += "_any"
	}
	return name
}

func (l layout) seedList() (list []string) {
	if l.anySeed {
		return []string{network + ":*"}
	}
	for i := range l.nodes {
		seed := network + ":" + nameOf(i)
		if l.aliases {
			seed += "-alias" // numberOf ignores the suffix
		}
		if i < seeds || l.allSeeds {
			list = append(list, seed)
		}
	}
	return list
}

// A cluster is a running layout.
type cluster struct {
	layout
	t       *testing.T
	net     *bottleneck
	listen  func(context.Context, transport.Addr, streamtransport.Options) (transport.Transport, error)
	members []*node
	written int     // the number of entries that the test has put
	idle    float64 // the traffic before the fault, in units per second

	ping, dial time.Duration // the timers of the nodes that start from now on; 0 means the default
}

// play starts a cluster without a limit, waits until it is idle, sets the limit, and calls f.
func (l layout) play(t *testing.T, f func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		defer time.Sleep(time.Minute) // lets the goroutines of the network end
		defer cancel()

		c := &cluster{layout: l, t: t, members: make([]*node, l.nodes)}
		if l.unit == messages {
			b := newBroker(ctx)
			c.net, c.listen = b.bottleneck, b.listen
		} else {
			n := newInternet(ctx, l.unit)
			c.net, c.listen = n.bottleneck, n.listen
		}
		if l.hasSites {
			c.net.locked(func() { c.net.isLimited = betweenSites })
		}
		defer func() {
			c.net.locked(func() { c.net.capacity, c.net.isCut = 0, everywhere })
			c.stop(0, c.nodes)
		}()
		c.start(0, c.nodes)
		time.Sleep(time.Minute)
		c.idle = c.net.rate(20 * time.Second)
		c.net.locked(func() { c.net.capacity = l.capacity })
		f(c)
	})
}

// each calls f concurrently for the nodes from first up to, but not including, end.
func (c *cluster) each(first, end int, f func(i int) error) {
	errs := make([]error, c.nodes)
	var wg sync.WaitGroup
	for i := first; i < end; i++ {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// start starts the nodes from first up to, but not including, end.
func (c *cluster) start(first, end int) {
	c.each(first, end, func(i int) error {
		keys, err := transport.NewKeyring([]byte("0123456789abcdef0123456789abcdef"))
		if err != nil {
			return err
		}
		cfg := nodeConfig{name: nameOf(i), seeds: c.seedList(), isDialOnly: c.dialOnly && i >= seeds, ping: c.ping, dial: c.dial}
		cfg.transport, err = c.listen(c.t.Context(), transport.MakeAddr(network, cfg.name), streamtransport.Options{TLS: keys.TLS()})
		if err != nil {
			return err
		}
		c.members[i], err = startNode(c.t.Context(), cfg)
		return err
	})
}

// stop closes the nodes from first up to, but not including, end.
func (c *cluster) stop(first, end int) {
	c.each(first, end, func(i int) error {
		if c.members[i] == nil {
			return nil
		}
		if err := c.members[i].Close(); !errors.Is(err, gossip.ErrTooFewPeers) { // in a storm, no peer may confirm the writes
			return err
		}
		return nil
	})
}

// put writes a new entry on node i.
func (c *cluster) put(i int, value []byte) {
	c.written++
	if err := c.members[i].put(fmt.Sprint(c.written), value); err != nil {
		c.t.Fatal(err)
	}
}

// trouble returns an error unless all nodes agree and the queue is short.
func (c *cluster) trouble() error {
	var delay time.Duration
	c.net.locked(func() { delay = c.net.delay() })
	if delay >= 500*time.Millisecond {
		return fmt.Errorf("the queue is %v long", delay.Round(time.Millisecond))
	}
	return c.disagreement()
}

// disagreement returns an error unless every node has all members and all entries.
func (c *cluster) disagreement() error {
	for i, n := range c.members {
		if got := n.members(); got != c.nodes {
			return fmt.Errorf("%s has %d of %d members", nameOf(i), got, c.nodes)
		}
		if got := n.entries(); got != c.written {
			return fmt.Errorf("%s has %d of %d entries", nameOf(i), got, c.written)
		}
	}
	return nil
}

// recovery makes five nodes write, and returns the time after which there was no trouble for a minute. It returns an error if
// there was trouble after the limit, or if the traffic then remains high.
func (c *cluster) recovery(limit time.Duration) (took time.Duration, err error) {
	for i := 0; i < c.nodes; i += c.nodes / 5 {
		c.put(i, nil)
	}
	const step = 500 * time.Millisecond
	for now := time.Duration(0); now < took+time.Minute; now += step {
		if err := c.trouble(); err != nil {
			if now >= limit {
				return now, fmt.Errorf("after %v, %w", now, err)
			}
			took = now + step
		}
		time.Sleep(step)
	}
	// The links differ from those before the fault, and more of them may cross between the sites.
	const factor = 3
	rate := c.net.rate(20 * time.Second)
	for i := 0; i < 2 && rate > factor*c.idle; i++ {
		// A node may still replace a link at this time. The links are then not quiet for ten ping intervals (rule Q1).
		rate = c.net.rate(20 * time.Second)
	}
	if rate > factor*c.idle {
		return took, fmt.Errorf("100 s after the recovery, the traffic is %.0f %s/s, and was %.0f before", rate, c.unit, c.idle)
	}
	return took, nil
}
