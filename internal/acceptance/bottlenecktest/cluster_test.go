package bottlenecktest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	network   = "narrow" // of every address
	keyPrefix = "test/"
	seeds     = 3 // the first nodes are the seeds
)

// A medium carries the traffic of a cluster through a bottleneck.
type medium interface {
	listen(context.Context, *gossiptest.Host, transport.Addr, streamtransport.Options) (transport.Transport, error)

	// limit sets the capacity per second, where 0 means no limit, and the length of the queue, where 0 means the usual one.
	limit(capacity float64, maxQueue int)

	// load returns the units that have entered the queue so far, and how long a further one would wait.
	load() (used float64, delay time.Duration)

	cutAll() (heal func())
	cutSites() (heal func()) // see betweenSites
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
	*gossiptest.Sim
	hosts   *gossiptest.Cluster[*node]
	net     medium
	written int     // the number of entries that the test has put
	idle    float64 // the traffic before the fault, in units per second

	ping, dial time.Duration // the timers of the nodes that start from now on; 0 means the default
}

// play starts a cluster without a limit, waits until it is idle, sets the limit, and calls f. It does so for each seed.
func (l layout) play(t *testing.T, runs int, f func(*cluster)) {
	t.Helper()
	gossiptest.RunSeeds(t, runs, func(s *gossiptest.Sim) {
		s.SkipCheck() // the simulator does not order the goroutines of the transports
		s.MaxSteps(l.nodes * 1_000_000)
		c := &cluster{layout: l, Sim: s}
		if l.unit == messages {
			c.net = newBroker(c)
		} else {
			n := newInternet(s.Context(), l.unit)
			if l.hasSites {
				n.locked(func() { n.isLimited = betweenSites })
			}
			c.net = n
		}
		c.hosts = gossiptest.NewCluster(s, l.nodes, func(h *gossiptest.Host) *node { return &node{c: c, host: h, started: make(chan error, 1)} })
		s.Cleanup(func() { // saves the traffic of their departures
			for i := range l.nodes {
				c.hosts.Crash(i)
			}
		})
		c.awaitStarts()
		c.RunFor(time.Minute)
		c.idle = c.rate(20 * time.Second)
		c.net.limit(l.capacity, 0)
		f(c)
	})
}

// A node is the application of a host. It calls grapevine.Start in its Run method, so that all nodes start together.
type node struct {
	*grapevine.Node
	c       *cluster
	host    *gossiptest.Host
	started chan error // receives the result of Start
}

func (n *node) Run(ctx context.Context) error {
	err := n.start(ctx)
	n.started <- err
	if err != nil {
		return err
	}
	return n.Node.Run(ctx)
}

func (n *node) start(ctx context.Context) error {
	c, h := n.c, n.host
	keys, err := transport.NewKeyring([]byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		return err
	}
	name := nameOf(h.Index())
	tr, err := c.net.listen(ctx, h, transport.MakeAddr(network, name), streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return err
	}
	n.Node, err = grapevine.Start(ctx, grapevine.Config{
		Cluster:   "narrow",
		Name:      name,
		Transport: tr,
		Clock:     h.Clock(), // Config.Host would replace the seeds and the timers too
		Seeds:     c.seedList(),
		DialOnly:  c.dialOnly && h.Index() >= seeds,
		Logger:    slog.New(slog.DiscardHandler),
		Setup:     (*grapevine.Node).Bootstrap, // no list of seeds shows when a cluster with the seed "*" is complete
		Configure: func(cfg *gossip.Config) {
			cfg.Seed, cfg.Timers.Ping, cfg.Timers.Dial = h.Rand().Uint64(), c.ping, c.dial
		},
	})
	return err
}

// entries returns the number of entries that any node has put.
func (n *node) entries() (count int) {
	for range n.Infos(keyPrefix) {
		count++
	}
	return count
}

func (c *cluster) awaitStarts() {
	for i := range c.nodes {
		if err := <-c.hosts.App(i).started; err != nil {
			c.Fatal(err)
		}
	}
}

// restart stops all nodes together, and then starts them together.
func (c *cluster) restart() {
	var wg sync.WaitGroup
	for i := range c.nodes {
		wg.Go(func() {
			if err := c.hosts.Stop(i); err != nil && !errors.Is(err, gossip.ErrTooFewPeers) { // in a storm, no peer may confirm the writes
				c.Error(err)
			}
		})
	}
	wg.Wait()
	for i := range c.nodes {
		c.hosts.Start(i)
	}
	c.awaitStarts()
}

// cutFor calls cut, which is a method of the medium, and heals the network after d.
func (c *cluster) cutFor(d time.Duration, cut func() (heal func())) {
	heal := cut()
	c.RunFor(d)
	heal()
}

// rate waits for d, and returns the units per second that have entered the queue meanwhile.
func (c *cluster) rate(d time.Duration) float64 {
	before, _ := c.net.load()
	c.RunFor(d)
	after, _ := c.net.load()
	return (after - before) / d.Seconds()
}

// put writes a new entry on node i.
func (c *cluster) put(i int, value []byte) {
	c.written++
	if err := c.hosts.App(i).Put(c.Context(), fmt.Sprint(keyPrefix, c.written), value, nil); err != nil {
		c.Fatal(err)
	}
}

// trouble returns an error unless all nodes agree and the queue is shorter than maxDelay.
func (c *cluster) trouble(maxDelay time.Duration) error {
	if _, delay := c.net.load(); delay >= maxDelay {
		return fmt.Errorf("the queue is %v long", delay.Round(time.Millisecond))
	}
	return c.disagreement()
}

// disagreement returns an error unless every node has all members and all entries.
func (c *cluster) disagreement() error {
	for i := range c.nodes {
		n := c.hosts.App(i)
		if got := len(n.Members()); got != c.nodes {
			return fmt.Errorf("%s has %d of %d members", nameOf(i), got, c.nodes)
		}
		if got := n.entries(); got != c.written {
			return fmt.Errorf("%s has %d of %d entries", nameOf(i), got, c.written)
		}
	}
	return nil
}

// shortQueue is the delay of the queue below which a cluster counts as recovered.
const shortQueue = 500 * time.Millisecond

// A node that has been suspected confirms its return after 30 ping intervals, and that change to the list of absences crosses every
// link (rule G15). After an outage, all nodes do so within about ten seconds, which keeps a narrow broker busy. Together with other
// traffic, that can make the queue a second long. It must stay below the two ping intervals by which a heartbeat may be late.
const (
	returnsAfter = 30 * time.Second // since the end of the fault for the first return, and since the recovery for the last
	returnsGrace = 15 * time.Second // for the last return to be stored and to spread
	returnsQueue = 2 * time.Second
)

// recovery makes five nodes write, and returns the time after which there was no trouble for a minute. It returns an error if
// there was trouble after the limit, or if the traffic then remains high.
func (c *cluster) recovery(limit time.Duration) (took time.Duration, err error) {
	for i := 0; i < c.nodes; i += c.nodes / 5 {
		c.put(i, nil)
	}
	const step = 500 * time.Millisecond
	for now := time.Duration(0); now < took+time.Minute; now += step {
		maxDelay := shortQueue
		if now >= returnsAfter && now < took+returnsAfter+returnsGrace {
			maxDelay = returnsQueue
		}
		err := c.trouble(maxDelay)
		if err != nil {
			if now >= limit {
				return now, fmt.Errorf("after %v, %w", now, err)
			}
			took = now + step
		}
		c.RunFor(step)
	}
	// The links differ from those before the fault, and more of them may cross between the sites.
	const factor = 3
	rate := c.rate(20 * time.Second)
	for i := 0; i < 2 && rate > factor*c.idle; i++ {
		// A node may still replace a link at this time. The links are then not quiet for ten ping intervals (rule Q1).
		rate = c.rate(20 * time.Second)
	}
	if rate > factor*c.idle {
		return took, fmt.Errorf("100 s after the recovery, the traffic is %.0f %s/s, and was %.0f before", rate, c.unit, c.idle)
	}
	return took, nil
}
