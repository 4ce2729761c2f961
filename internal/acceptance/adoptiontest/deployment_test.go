package adoptiontest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	shortrun.SimulateOnce()
	m.Run()
}

const (
	day = 24 * time.Hour

	// settle is long enough for an orphan to be taken over and deleted.
	settle = 150 * time.Second

	claimKey   = "gossip.infos"
	partPrefix = "gossip.by."
)

var errDown = errors.New("the database is unreachable")

type (
	call    = gossiptest.StoreCall
	verdict = gossiptest.StoreVerdict
)

// A deployment runs pods on one database, behind a headless service that lists the ready ones. Each pod has a new host.
type deployment struct {
	*gossiptest.Sim
	db    *gossiptest.Database
	hosts *gossiptest.Cluster[*pod]

	patience time.Duration            // how long a start may take
	common   []option                 // for all pods
	rule     func(*pod, call) verdict // sees the calls of db; may be nil

	all     []*pod // by the index of the host
	running []*pod // the pods that the service lists
}

// run runs a scenario with one seed. TestSearch checks that runs are reproducible, so a scenario need not run twice.
func run(t *testing.T, scenario func(d *deployment)) {
	t.Helper()
	t.Setenv("GOSSIPTEST_CHECK", "none")
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) { scenario(newDeployment(s)) })
}

// each runs a scenario for each of the given values. Under -short, it takes only the first.
func each[T any](t *testing.T, values []T, scenario func(d *deployment, value T)) {
	t.Helper()
	if testing.Short() {
		values = values[:1]
	}
	for _, value := range values {
		t.Run(fmt.Sprint(value), func(t *testing.T) { run(t, func(d *deployment) { scenario(d, value) }) })
	}
}

// sweep runs a scenario for n = 1, 2 and so on, until it reports that it has had no nth occasion. Under -short, it skips most values.
func sweep(t *testing.T, scenario func(d *deployment, n int) (isReached bool)) {
	t.Helper()
	step := 1
	if testing.Short() {
		step = 20
	}
	isReached := true
	for n := 1; isReached && !t.Failed(); n += step {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			isReached = false
			run(t, func(d *deployment) {
				if isReached = scenario(d, n); !isReached && n == 1 {
					d.Error("the scenario has had no occasion at all")
				}
			})
		})
	}
}

func newDeployment(s *gossiptest.Sim) *deployment {
	d := &deployment{Sim: s, db: &gossiptest.Database{MaxLag: 5 * time.Minute}, patience: 10 * time.Minute}
	d.hosts = gossiptest.NewCluster(s, 0, func(h *gossiptest.Host) *pod { return d.all[h.Index()].boot(h) })
	return d
}

// A pod is a node on its host. The Node is nil if its start has failed.
type pod struct {
	*grapevine.Node
	d       *deployment
	index   int
	id      gossip.NodeID
	options []option
	cfg     grapevine.Config
	tune    []func(*gossip.Config)
	host    *gossiptest.Host
	db      *gossiptest.Database
	seeds   []transport.Addr // besides those of the service
	err     error            // of the start

	log      nodetest.Log // its warnings and errors
	finalLog *string      // the text of log when the pod crashed, or nil

	isUnlisted bool // whether the pod neither uses the service nor appears in it
	isCut      bool // from the database
}

// An option changes a pod before it starts.
type option func(*pod)

func named(name string) option { return func(p *pod) { p.cfg.Name = name } }

func tuned(f func(*gossip.Config)) option { return func(p *pod) { p.tune = append(p.tune, f) } }

func withID(id gossip.NodeID) option { return tuned(func(c *gossip.Config) { c.NodeID = id }) }

func on(db *gossiptest.Database) option {
	return func(p *pod) { p.db, p.cfg.Store = db, db.Connect(p.host, nil) }
}

func alone(p *pod)     { p.isUnlisted = true }
func unshared(p *pod)  { p.cfg.SharedStore = false }
func storeless(p *pod) { p.cfg.Store, p.cfg.SharedStore = nil, false }
func bootstrap(p *pod) { p.cfg.Setup = (*grapevine.Node).Bootstrap }
func waitReady(p *pod) { p.cfg.WaitReady = true }

// seededBy adds the hosts with the given indexes to the seeds.
func seededBy(hosts ...int) option {
	return func(p *pod) {
		for _, i := range hosts {
			p.seeds = append(p.seeds, addressOf(i))
		}
	}
}

func addressOf(host int) transport.Addr { return transport.MakeAddr("sim", fmt.Sprint("n", host)) }

// skewNext sets the clock of the next pod ahead, unless that is the first pod, for which the kit accepts no fault in advance.
func (d *deployment) skewNext(by time.Duration) {
	if by != 0 && len(d.all) > 0 {
		d.Faults(fault.Fault{Kind: fault.Clock, At: d.Now(), For: 1000 * day, Nodes: []int{len(d.all)}, Amount: by.Seconds()})
	}
}

func (p *pod) boot(h *gossiptest.Host) *pod {
	d := p.d
	p.host, p.db = h, d.db
	p.cfg = grapevine.Config{
		Host: h, Cluster: "shop", Name: fmt.Sprintf("shop-7f9c6d5b8-%05x", h.Rand().IntN(1<<20)) + fmt.Sprint(p.index),
		Store: d.db.Connect(h, p.judge), SharedStore: true, Logger: p.log.Logger(slog.LevelWarn),
		Configure: func(c *gossip.Config) {
			c.Interval, c.Resolvers = 0, nil
			if !p.isUnlisted || len(p.seeds) > 0 {
				c.Resolvers = []resolver.Resolver{resolver.Func(p.resolve)}
			}
			for _, f := range p.tune {
				f(c)
			}
			p.id = cmp.Or(c.NodeID, gossip.MakeNodeID(c.Name))
		},
	}
	for _, o := range p.options {
		o(p)
	}
	ctx, cancel := context.WithCancel(d.Context())
	defer cancel()
	defer h.Clock().AfterFunc(d.patience, cancel).Stop()
	p.Node, p.err = grapevine.Start(ctx, p.cfg)
	return p
}

func (p *pod) Run(ctx context.Context) error {
	if p.Node == nil {
		<-ctx.Done()
		return nil
	}
	return p.Node.Run(ctx)
}

func (p *pod) resolve(context.Context) ([]transport.Addr, error) {
	addrs := append([]transport.Addr{addressOf(p.index)}, p.seeds...)
	for _, other := range p.d.running {
		if !p.isUnlisted && !other.isUnlisted {
			addrs = append(addrs, addressOf(other.index))
		}
	}
	return addrs, nil
}

func (p *pod) judge(c call) verdict {
	switch {
	case p.isCut:
		return verdict{Err: errDown}
	case p.d.rule == nil:
		return verdict{}
	}
	return p.d.rule(p, c)
}

// launch adds a pod, and returns once it is ready or has failed.
func (d *deployment) launch(options ...option) *pod {
	p := &pod{d: d, index: len(d.all), options: options}
	d.all = append(d.all, p)
	d.hosts.Add()
	if !d.hosts.Up(p.index) {
		p.err = cmp.Or(p.err, errors.New("the pod has crashed during its start"))
	}
	if p.err != nil {
		d.crash(p)
	}
	return p
}

func (d *deployment) tryStart(options ...option) (*pod, error) {
	p := d.launch(slices.Concat(d.common, options)...)
	if p.err == nil {
		d.running = append(d.running, p)
	}
	return p, p.err
}

func (d *deployment) start(options ...option) *pod {
	d.Helper()
	p, err := d.tryStart(options...)
	d.must(err)
	return p
}

// startLater starts a pod without waiting for it, and passes it to f once it is ready.
func (d *deployment) startLater(f func(*pod), options ...option) {
	d.At(d.Now(), func() { f(d.start(options...)) })
	d.RunFor(0)
}

// startN starts n pods, and returns them in the order of their IDs. The first is the keeper.
func (d *deployment) startN(n int, options ...option) (pods []*pod) {
	d.Helper()
	for range n {
		pods = append(pods, d.start(options...))
	}
	slices.SortFunc(pods, func(p, q *pod) int { return cmp.Compare(p.GetNodeID(), q.GetNodeID()) })
	d.RunFor(10 * time.Second)
	return pods
}

// restart crashes all pods, and starts a new one.
func (d *deployment) restart(options ...option) *pod {
	d.Helper()
	d.crashAll()
	return d.start(options...)
}

// rollOut replaces each pod in turn.
func (d *deployment) rollOut(pause time.Duration, options ...option) {
	d.Helper()
	for _, p := range slices.Clone(d.running) {
		d.start(options...)
		d.stop(p)
		d.RunFor(pause)
	}
}

func (d *deployment) unlist(p *pod) {
	d.running = slices.DeleteFunc(d.running, func(other *pod) bool { return other == p })
}

// stop stops pods in good order. The last one, and any that is cut off, reports that no member has its writes, which the database has.
func (d *deployment) stop(pods ...*pod) {
	for _, p := range pods {
		d.unlist(p)
		if err := d.hosts.Remove(p.index); err != nil {
			d.Log(err)
		}
	}
}

func (d *deployment) crash(pods ...*pod) {
	for _, p := range pods {
		d.unlist(p)
		p.finalLog = cmp.Or(p.finalLog, new(p.log.String()))
		d.hosts.Crash(p.index)
	}
}

func (d *deployment) crashAll() { d.crash(slices.Clone(d.running)...) }

// isolate cuts p off from its peers, but not from the database.
func (d *deployment) isolate(p *pod) { d.hosts.Partition(p.index) }

// probe starts a pod on a copy of rows, and passes it to check.
func (d *deployment) probe(rows map[string]string, check func(*pod), options ...option) {
	d.Helper()
	rows = maps.Clone(rows)
	maps.DeleteFunc(rows, func(key, _ string) bool { return strings.HasSuffix(key, ".peers") }) // a returning name would find the original
	db := &gossiptest.Database{Latency: -1}
	db.Restore(rows)
	p := d.launch(append([]option{on(db), alone}, options...)...)
	d.must(p.err)
	check(p)
	d.crash(p)
}

func (d *deployment) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// until lets time pass until f returns true.
func (d *deployment) until(within time.Duration, what string, f func() bool) {
	d.Helper()
	for end := d.Now() + within; !f(); d.RunFor(min(within/100, time.Second)) {
		if d.Now() > end {
			d.Fatalf("after %v, still waiting until %s", within, what)
		}
	}
}

// keys returns the sorted keys of the database that begin with prefix.
func (d *deployment) keys(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.db.Dump())), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// edit changes the rows of the database.
func (d *deployment) edit(f func(rows map[string]string)) {
	rows := d.db.Dump()
	f(rows)
	d.db.Restore(rows)
}

// stores returns the number of pods that have keys in the database.
func (d *deployment) stores() int {
	owners := make(map[string]bool)
	for _, key := range d.keys(partPrefix) {
		owner, _, _ := strings.Cut(strings.TrimPrefix(key, partPrefix), ".")
		owners[owner] = true
	}
	return len(owners)
}

func (d *deployment) wantStores(want int) {
	d.Helper()
	if got := d.stores(); got != want {
		d.Errorf("the database has %d stores, want %d; the log is:\n%s", got, want, d.log())
	}
}

// log returns the warnings and errors of all pods, without those that a process would not have lived to write.
func (d *deployment) log() string {
	var text strings.Builder
	for _, p := range d.all {
		text.WriteString(*cmp.Or(p.finalLog, new(p.log.String())))
	}
	return text.String()
}

// wantLog fails unless the log contains each of the given texts.
func (d *deployment) wantLog(texts ...string) {
	d.Helper()
	d.wantError(errors.New(d.log()), nil, texts...)
}

func (d *deployment) wantQuietLog() {
	d.Helper()
	if text := d.log(); text != "" {
		d.Errorf("the pods have logged:\n%s\nwant no warning", text)
	}
}

// wantError fails unless err wraps target, if that is not nil, and contains each of the given texts.
func (d *deployment) wantError(err, target error, texts ...string) {
	d.Helper()
	isMissing := func(text string) bool { return !strings.Contains(err.Error(), text) }
	if err == nil || target != nil && !errors.Is(err, target) || slices.ContainsFunc(texts, isMissing) {
		d.Errorf("got the error %v, want one that wraps %v and says %q", err, target, texts)
	}
}

// prefix returns what begins the keys of p in the database.
func (p *pod) prefix() string { return fmt.Sprint(partPrefix, uint64(p.id), ".") }

func (p *pod) segments() []string { return p.d.keys(p.prefix() + "log.") }

// isTakeover reports whether p deletes a key of another pod with c.
func (p *pod) isTakeover(c call) bool {
	return c.Method == "Delete" && !strings.HasPrefix(c.Key, p.prefix())
}

func listsTable(c call) bool { return c.Method == "List" && c.Key == "gossip." }

func readsSegment(c call) bool { return c.Method == "Get" && strings.Contains(c.Key, ".log.") }

// failIf returns the verdict that fails a call if isFailing is true.
func failIf(isFailing bool) verdict {
	if isFailing {
		return verdict{Err: errDown}
	}
	return verdict{}
}

var stored = &gossip.WriteOptions{Stored: true}

func versioned(at time.Time) *gossip.WriteOptions {
	return &gossip.WriteOptions{Stored: true, Version: at}
}

func expiring(ttl time.Duration) *gossip.WriteOptions {
	return &gossip.WriteOptions{Stored: true, TTL: ttl}
}

func (p *pod) now() time.Time { return p.host.Clock().Now() }

// write deletes key if value is empty.
func (p *pod) write(key, value string, opts *gossip.WriteOptions) error {
	ctx, cancel := context.WithCancelCause(p.d.Context())
	defer cancel(nil)
	defer p.host.Clock().AfterFunc(5*time.Second, func() { cancel(context.DeadlineExceeded) }).Stop()
	if value == "" {
		return p.Delete(ctx, key, opts)
	}
	return p.Put(ctx, key, []byte(value), opts)
}

func (p *pod) set(key, value string, opts *gossip.WriteOptions) {
	p.d.Helper()
	p.d.must(p.write(key, value, opts))
}

func (p *pod) value(key string) string {
	value, _ := p.GetInfo(key)
	return string(value)
}

func (p *pod) want(key, want string) {
	p.d.Helper()
	if got := p.value(key); got != want {
		p.d.Errorf("%s is %.20q on %v, want %.20q", key, got, p.host, want)
	}
}

// fill writes n entries of the given size under the prefix "k:", and waits until they are stored.
func (p *pod) fill(n, size int) {
	p.d.Helper()
	for i := range n {
		p.set(fmt.Sprint("k:", i), strings.Repeat("x", size), &gossip.WriteOptions{Stored: i == n-1, NoWait: i < n-1})
	}
}

// wantFilled fails unless p has the given number of entries under the prefix "k:".
func (p *pod) wantFilled(want int) {
	p.d.Helper()
	got := 0
	for range p.Infos("k:") {
		got++
	}
	if got != want {
		p.d.Errorf("%v has %d entries, want %d", p.host, got, want)
	}
}
