package memberlist

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	ml "github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// These names are shared with native members and with bridges of other releases, so they must not change.
const (
	clusterName     = "memberlist" // followed by a colon and the label, if there is one
	topic           = "memberlist"
	messageMethod   = "memberlist"
	pingMethod      = "memberlist.ping"    // has no handler
	bridgeAttribute = "memberlist-bridge"  // marks the descriptor of a bridge
	fullAttribute   = "memberlist-full"    // marks a bridge that has no capacity for events, and so needs gossip
	fallbackKey     = "~memberlist:gossip" // while it exists, all bridges leave broadcasts to memberlist
)

const (
	// startDelay is how long a new bridge leaves incoming traffic unread. Programs such as serf finish initializing their
	// delegates just after Create returns, and panic if a message arrives first. Without the delay, that would be more
	// likely than on memberlist, because traffic queues up at the port while the Grapevine node starts. It must be short,
	// because it also delays a member that joins this one.
	startDelay = 2 * time.Millisecond

	// stopTimeout limits how long Leave and Shutdown wait for Grapevine's peers.
	stopTimeout = 2 * time.Second
)

// A bridge runs memberlist and a Grapevine node side by side.
type bridge struct {
	conf   Config // the application's configuration, with its own delegates
	log    *logger
	keys   *keys
	port   *port
	roster *roster
	node   *grapevine.Node
	casts  *broadcaster // nil if the application has no Delegate
	list   *ml.Memberlist

	sending chan struct{} // holds a value for each best-effort message that is on its way to a native member
	cancel  context.CancelFunc

	hasLeft    atomic.Bool
	isStopping atomic.Bool
	stopped    chan struct{} // closed when the first call of shutdown has finished
}

func createBridge(conf *Config, configure func(*grapevine.Config)) (_ *Memberlist, err error) {
	b := &bridge{log: newLogger(conf), sending: make(chan struct{}, maxSending), stopped: make(chan struct{})}
	if err := installSecretKey(conf); err != nil {
		return nil, err
	}
	network := conf.Transport
	if network == nil {
		if network, err = listen(conf, b.log.out); err != nil {
			return nil, err
		}
		defer func() {
			if err != nil {
				abandon(network)
			}
		}()
	}
	b.conf = *conf
	b.conf.Transport = network

	ctx, cancel := context.WithCancel(context.Background())
	b.cancel = cancel
	if err := b.startNode(ctx, configure); err != nil {
		cancel()
		if configure != nil {
			return nil, err
		}
		b.log.warn("running only memberlist: %v", err)
		return createLegacy(&b.conf)
	}

	// memberlist starts last, so that the application gets control back as soon as it would without the bridge.
	inner := b.conf
	inner.Transport, inner.Events = b.port, b.roster
	if conf.Alive != nil {
		inner.Alive = b.roster
	}
	if conf.Ping != nil {
		inner.Ping = currentPing{conf}
	}
	if conf.Logger == nil { // two loggers would write to LogOutput concurrently
		inner.Logger, inner.LogOutput = b.log.out, nil
	}
	if b.casts != nil {
		inner.Delegate = b.casts
	}
	if b.list, err = ml.Create(&inner); err != nil {
		cancel()
		return nil, errors.Join(err, b.node.Close())
	}
	go b.run(ctx)
	return &Memberlist{b.list, b}, nil
}

// currentPing reads Config.Ping at each call, as memberlist does, so that a program can replace it after Create.
type currentPing struct{ conf *Config }

func (p currentPing) AckPayload() []byte { return p.conf.Ping.AckPayload() }

func (p currentPing) NotifyPingComplete(other *Node, rtt time.Duration, payload []byte) {
	p.conf.Ping.NotifyPingComplete(other, rtt, payload)
}

// startNode starts the Grapevine node, which can neither dial nor be dialed until the port opens.
func (b *bridge) startNode(ctx context.Context, configure func(*grapevine.Config)) (err error) {
	if err := gossip.CheckName(b.conf.Name); err != nil {
		return fmt.Errorf("Config.Name: %w", err)
	}
	cfg := grapevine.Config{Logger: slog.New(b.log.handler())}
	if configure != nil {
		configure(&cfg)
	}
	if cfg.Cluster != "" || cfg.Name != "" || cfg.Meta != nil || cfg.Transport != nil || cfg.Host != nil ||
		cfg.Seeds != nil || cfg.Resolvers != nil || cfg.DialOnly || cfg.WaitReady {
		return fmt.Errorf("%w: Options.Configure must not set Cluster, Name, Meta, Transport, Host, Seeds, Resolvers, "+
			"DialOnly or WaitReady, because a bridge follows memberlist", gossip.ErrConfig)
	}
	if cfg.Cluster, cfg.Name = clusterName, b.conf.Name; b.conf.Label != "" {
		cfg.Cluster += ":" + b.conf.Label
	}
	if b.keys, err = newKeys(&b.conf); err != nil {
		return err
	}
	if b.port, err = newPort(&b.conf, b.keys); err != nil {
		return err
	}
	opts := streamtransport.Options{
		Listener: b.port.links, Dialer: b.dial, Advertise: transport.MakeAddr("tcp", b.port.links.Addr().String()),
	}
	b.keys.secure(&opts)
	if cfg.Transport, err = streamtransport.Listen("", &opts); err != nil {
		return err
	}
	setup, tune := cfg.Setup, cfg.Configure
	cfg.Configure = func(c *gossip.Config) {
		// Announcements are most of the overhead of a broadcast, and longer delays let them share packets. Only the repair
		// of a broken tree waits for them, and gossip would take as long.
		c.Timers.Advert = announceDelay(&b.conf)
		if tune != nil {
			tune(c)
		}
	}
	cfg.Setup = func(node *grapevine.Node) error {
		if err := b.setUp(ctx, node); err != nil || setup == nil {
			return err
		}
		return setup(node)
	}
	_, err = grapevine.Start(ctx, cfg)
	return err
}

func (b *bridge) setUp(ctx context.Context, node *grapevine.Node) (err error) {
	b.node, b.roster = node, newRoster(&b.conf, node, b.log)
	if b.conf.Delegate != nil {
		if b.casts, err = newBroadcaster(ctx, b); err != nil {
			return err
		}
	}
	return errors.Join(
		node.Handle(messageMethod, b.handleMessage, &calls.Options{MaxSize: maxMessage}),
		node.SetNodeDescriptor(bridgeDescriptor(nil, false)), // the roster adds the metadata when memberlist starts
	)
}

// announceDelay returns a delay that spans two polls of the application's queue, unless they are far apart.
func announceDelay(conf *Config) time.Duration {
	return min(max(conf.GossipInterval*5/4, 20*time.Millisecond), 250*time.Millisecond)
}

func bridgeDescriptor(meta []byte, isFull bool) *gossip.NodeDescriptor {
	attrs := []string{bridgeAttribute}
	if isFull {
		attrs = append(attrs, fullAttribute)
	}
	return &gossip.NodeDescriptor{Meta: meta, Attrs: &gossippb.Attributes{Attrs: attrs}}
}

// run starts the goroutines of the bridge, which all end when ctx is done. Shutdown does not wait for them, because they
// call delegates, and a delegate may call Shutdown or need a lock that the caller of Shutdown holds.
func (b *bridge) run(ctx context.Context) {
	_ = b.node.Sync(ctx) // no peer may see the descriptor without its metadata; follow reports a stopped node
	sleep(ctx, startDelay)
	go b.port.serve(ctx)
	go b.follow(ctx)
	go b.introduce(ctx)
	if b.casts != nil {
		go b.casts.poll(ctx)
		go b.casts.inbox.subscribe(ctx)
		go b.casts.inbox.run(ctx, b.casts.deliverBroadcast)
		go b.casts.outbox.run(ctx)
	}
	b.monitor(ctx)
}

// monitor follows the keyring and the node's capacity, and reports the progress of the migration, until ctx is done.
func (b *bridge) monitor(ctx context.Context) {
	for unmixedAt := time.Now(); ; {
		counts := b.roster.census()
		reportLegacy(&b.conf, counts.legacy)
		if counts.legacy == 0 || counts.native == 0 {
			unmixedAt = time.Now()
		} else if time.Since(unmixedAt) > time.Minute { // longer than a failed bridge counts as legacy
			unmixedAt = time.Now()
			b.log.warn("%d legacy and %d native members do not see each other; run either group as bridges", counts.legacy, counts.native)
		}
		if !sleep(ctx, keyPoll) {
			return
		}
		if !b.hasLeft.Load() {
			b.roster.setFull(b.node.Status().Incomplete)
		}
		if err := b.keys.update(); err != nil {
			b.port.links.fail(err)
		}
	}
}

// follow keeps the roster up to date with Grapevine's members, until the node stops.
func (b *bridge) follow(ctx context.Context) {
	for e := range b.node.WatchMembers(ctx) {
		if b.hasLeft.Load() || b.isStopping.Load() {
			return // the node is closing its links, which says nothing about the other members
		}
		b.roster.noteAddress(e)
		b.roster.refresh()
	}
	if !b.hasLeft.Load() && !b.isStopping.Load() {
		b.roster.dropGrapevine()
		err := b.node.Close()
		if err == nil {
			err = errors.New("the application has closed it")
		}
		b.log.warn("the Grapevine node has stopped, so this member runs only memberlist until it restarts: %v", err)
	}
}

// leave makes the Grapevine node leave, within half of a positive timeout, and returns the rest of the timeout.
func (b *bridge) leave(timeout time.Duration) (rest time.Duration) {
	if b.hasLeft.Swap(true) || b.isStopping.Load() {
		return timeout
	}
	begin, share := time.Now(), stopTimeout
	if timeout > 0 {
		share = min(share, timeout/2)
	}
	ctx, cancel := context.WithTimeout(context.Background(), share)
	defer cancel()
	if b.casts != nil {
		b.casts.finish(ctx, true)
		// serf tells a departure from a failure by the broadcast before it, which may have to wait for the repair of a tree.
		if sentAt := b.casts.outbox.sentAt.Load(); sentAt != nil {
			sleep(ctx, min(4*announceDelay(&b.conf)-time.Since(*sentAt), share/2))
		}
	}
	_, _ = b.node.Leave(ctx) // best effort: the node logs a missing confirmation, and memberlist announces the departure too
	return max(timeout-time.Since(begin), timeout/2)
}

func (b *bridge) shutdown() error {
	if b.isStopping.Swap(true) {
		<-b.stopped
		return nil
	}
	defer close(b.stopped)
	err := b.stopNode()
	b.cancel()
	b.log.close()
	return errors.Join(err, b.list.Shutdown())
}

// stopNode stops the Grapevine node without leaving the cluster.
func (b *bridge) stopNode() error {
	select {
	case <-b.node.Done():
		_ = b.node.Close() // follow reports why the node has stopped
		return nil
	default:
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if b.casts != nil {
		b.casts.finish(ctx, false)
	}
	_ = b.node.Stop(ctx) // memberlist's Shutdown does not fail because peers are unreachable
	return b.node.Close()
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// signal wakes the goroutine that receives from c, which has a capacity of 1.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
