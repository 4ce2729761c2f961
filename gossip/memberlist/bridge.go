package memberlist

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	ml "github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
)

// These names are shared with native members and with other bridges, which are upgraded one at a time, so they
// must not change.
const (
	clusterName   = "memberlist" // followed by a colon and the label, if there is one
	topic         = "memberlist"
	messageMethod = "memberlist"
	pingMethod    = "memberlist.ping"        // has no handler
	fallbackKey   = "~memberlist:gossip"     // while it exists, all bridges leave broadcasts to memberlist
	markPrefix    = "~memberlist:overtaken:" // followed by a node ID, a colon and a run; the value is a mark

	// These are the attributes in the descriptor of a bridge. No code here reads repairsAttribute and exactAttribute, but
	// they are part of the protocol: a peer may send other packets to a bridge without them.
	bridgeAttribute   = "memberlist-bridge"
	fullAttribute     = "memberlist-full"     // the bridge has no capacity for events, and so needs gossip
	receiptsAttribute = "memberlist-receipts" // the bridge takes part in repairs; see repairer
	repairsAttribute  = "memberlist-repairs"  // the bridge understands repairs with positions
	exactAttribute    = "memberlist-exact"    // the bridge understands receipts for positions
	tokenAttribute    = "memberlist-token="   // followed by the bridge's token
)

// startDelay is how long a new bridge leaves incoming traffic unread. Programs such as serf finish initializing their
// delegates just after Create returns, and panic if a message arrives first. Without the delay, that would be more
// likely than on memberlist, because traffic queues up at the port while the Grapevine node starts. It must be short,
// because it also delays a member that joins this one.
const startDelay = 2 * time.Millisecond

// A bridge runs memberlist and a Grapevine node side by side.
type bridge struct {
	conf   Config           // the application's configuration, with its own delegates
	base   grapevine.Config // the result of Options.Configure
	token  token
	log    *logger
	port   *port
	dialer *dialer
	roster *roster
	casts  *broadcaster // nil if the application has no Delegate
	list   *ml.Memberlist

	needsKey    bool      // other machines may reach the member, and Options.Configure has not set AllowPlaintext
	explainOnce sync.Once // logs why Memberlist.Grapevine returns nil
	refuseOnce  sync.Once // logs why the gate refuses local peers

	current atomic.Pointer[session] // the latest session, which may have stopped
	sending chan struct{}           // holds a value for each best-effort message that is on its way to a native member
	cancel  context.CancelFunc

	mu       sync.Mutex // guards the fields below
	self     *Node      // memberlist's own state, which UpdateNode modifies
	updating int        // the calls of UpdateNode in progress

	healAfter atomic.Pointer[time.Time] // see mayGossipToStranger

	isExposed     atomic.Bool // whether the application has access to the Grapevine node
	holdsKeys     atomic.Bool // see noteKeys
	hasCalledJoin atomic.Bool
	hasLeft       atomic.Bool
	hasLoggedLoss atomic.Bool // see logLoss
	isStopping    atomic.Bool
	stopped       chan struct{} // closed when the first call of shutdown has finished
}

func createBridge(conf *Config, opts *Options) (_ *Memberlist, err error) {
	b := &bridge{token: token(rand.Text()), log: newLogger(conf), sending: make(chan struct{}, maxSending), stopped: make(chan struct{})}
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
	b.conf, b.needsKey = *conf, isReachable(conf)
	b.conf.Transport = network

	ctx, cancel := context.WithCancel(context.Background())
	b.cancel = cancel
	if err := b.assemble(ctx, opts); err != nil {
		cancel()
		if opts.Configure != nil {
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
		return nil, errors.Join(err, b.node().Close())
	}
	if b.roster.census().listed > 0 { // otherwise the application's Alive has refused its own member
		b.self = b.list.LocalNode()
	}
	go b.run(ctx)
	return &Memberlist{b.list, b}, nil
}

// assemble creates the parts of the bridge and starts its first session, which can neither dial nor be dialed until the
// port opens.
func (b *bridge) assemble(ctx context.Context, opts *Options) (err error) {
	if err := b.configure(opts.Configure); err != nil {
		return err
	}
	if b.port, err = newPort(&b.conf, b.token); err != nil {
		return err
	}
	b.roster = newRoster(&b.conf, b.token, b.log, func(name string) { b.current.Load().gate.disconnect(name) })
	b.dialer = newDialer(b)
	if b.conf.Delegate != nil {
		b.casts = newBroadcaster(b, opts.BroadcastID)
		b.port.receipts = b.casts.repairs.confirm
	}
	return b.startSession(ctx, nil)
}

// node returns the latest Grapevine node, which may have stopped.
func (b *bridge) node() *grapevine.Node { return b.current.Load().node }

// needsNode reports whether keys or native members may depend on the node. Otherwise it is only a shortcut for broadcasts.
func (b *bridge) needsNode() bool {
	return b.isExposed.Load() || b.holdsKeys.Load() || b.roster.census().native > 0
}

// isEnding reports whether the application has called Leave or Shutdown.
func (b *bridge) isEnding() bool { return b.hasLeft.Load() || b.isStopping.Load() }

// currentPing reads Config.Ping at each call, as memberlist does, so that a program can replace it after Create.
type currentPing struct{ conf *Config }

func (p currentPing) AckPayload() []byte { return p.conf.Ping.AckPayload() }

func (p currentPing) NotifyPingComplete(other *Node, rtt time.Duration, payload []byte) {
	p.conf.Ping.NotifyPingComplete(other, rtt, payload)
}

// run starts the goroutines of the bridge, which all end when ctx is done. Shutdown does not wait for them, because they
// call delegates, and a delegate may call Shutdown or need a lock that the caller of Shutdown holds.
func (b *bridge) run(ctx context.Context) {
	_ = b.node().Sync(ctx) // no peer may see the descriptor without its metadata; supervise reports a stopped node
	sleep(ctx, startDelay)
	go b.port.serve(ctx)
	go b.supervise(ctx)
	go b.introduce(ctx)
	if b.casts != nil {
		b.casts.start(ctx)
	}
	b.monitor(ctx)
}

// monitor follows what changes without notice: the keyring, the metadata, brief states of members, the verdicts of Alive and the
// node's capacity. It also reports the progress of the migration. It returns when ctx is done.
func (b *bridge) monitor(ctx context.Context) {
	for unmixedAt, reconsideredAt := time.Now(), time.Now(); ; {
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
		s := b.current.Load()
		if !b.isEnding() {
			b.roster.recheck()
		}
		if !b.hasLeft.Load() {
			b.roster.setFull(s.node.Status().Incomplete)
			b.copyMeta()
			if counts.refused > 0 && time.Since(reconsideredAt) >= cmp.Or(b.conf.PushPullInterval, time.Minute) {
				reconsideredAt = time.Now()
				b.roster.reconsider()
			}
		}
		if err := s.keys.update(); err != nil {
			s.links.fail(err)
		}
	}
}

// copyMeta publishes metadata that the application has assigned to LocalNode().Meta. That causes no event, but memberlist
// sends the field whenever it exchanges state.
func (b *bridge) copyMeta() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.self != nil && b.updating == 0 {
		b.roster.setMeta(b.self.Meta)
	}
}

// updateNode keeps copyMeta from reading the metadata while memberlist writes it, under a lock of its own.
func (b *bridge) updateNode(timeout time.Duration) error {
	count := func(n int) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.updating += n
	}
	count(1)
	defer count(-1)
	return b.list.UpdateNode(timeout)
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

// await waits until isDone returns true, for at most about the given time, and reports whether it has.
func await(ctx context.Context, most time.Duration, isDone func() bool) bool {
	for begin := time.Now(); !isDone(); {
		if waited := time.Since(begin); waited >= most || !sleep(ctx, min(waited+5*time.Millisecond, 100*time.Millisecond)) {
			return false
		}
	}
	return true
}

// signal wakes the goroutine that receives from c, which has a capacity of 1.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
