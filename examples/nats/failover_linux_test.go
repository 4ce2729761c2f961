package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/redis/go-redis/v9"
)

const (
	agreeWithin = time.Minute      // once a healthy server can be reached
	storeWithin = 2 * time.Minute  // likewise
	faultLasts  = 15 * time.Second // at least, if the fault ends at all
)

// A situation is a fault of the servers of one plugin. The other plugins have healthy servers.
type situation struct {
	urls   string               // for the transport or the resolver
	client func() *redis.Client // for the store
	begin  func()
	repeat func() // called every few seconds during the fault; may be nil
	end    func() // nil if a healthy server can be reached throughout
	reason string // what the nodes must report during the fault, if the server gives a reason
}

// TestFailovers checks that each plugin follows its server, and logs how long that takes. The clients keep their default timeouts.
func TestFailovers(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for timeouts and elections")
	}
	t.Parallel()
	situations := map[string]func(t *testing.T, plugin string) situation{
		"role swap":        roleSwap,
		"standby":          standby,
		"idle sessions":    idleSessions,
		"connection limit": connectionLimit,
		"credentials":      rejectedCredentials,
	}
	for how, fail := range map[string]func(*host){"dark": (*host).goDark, "refusing": (*host).refuse, "silent": (*host).goSilent} {
		for _, n := range []int{1, 2} {
			situations[fmt.Sprint(n, " ", how)] = func(t *testing.T, plugin string) situation { return failingHosts(t, plugin, n, fail) }
		}
	}

	var wg sync.WaitGroup // unlike t.Parallel, is not limited by the number of CPUs
	defer wg.Wait()
	run := func(plugin, name string, prepare func(*testing.T, string) situation) {
		wg.Go(func() {
			t.Run(plugin+"/"+name, func(t *testing.T) { testFailover(t, plugin, prepare(t, plugin)) })
		})
	}
	for name, prepare := range situations {
		for _, plugin := range []string{"transport", "resolver", "store"} {
			run(plugin, name, prepare)
		}
	}
	run("store", "standby without stale data", func(t *testing.T, _ string) situation { return redisStandby(t, "no") })
}

// failingHosts lets n of three hosts fail. They are the servers of a NATS cluster, or the sentinels of a Redis server. Only the
// clients lose them, so that JetStream keeps its quorum. The other hosts turn clients away until then, so that the fault hits every node.
func failingHosts(t *testing.T, plugin string, n int, fail func(*host)) (s situation) {
	var servers, addrs []string
	var primary *tcpRedis
	if plugin == "store" {
		primary = startTCPRedis(t)
		servers = []string{startSentinel(t, primary), startSentinel(t, primary), startSentinel(t, primary)}
	} else {
		for _, b := range startBrokerCluster(t, 3, func(o *server.Options) { o.Cluster.NoAdvertise = true }) {
			servers = append(servers, b.server.Addr().String())
		}
	}
	var hosts []*host
	for i, addr := range servers {
		if i >= n {
			addr = ""
		}
		hosts = append(hosts, startHost(t, addr))
		addrs = append(addrs, hosts[i].addr)
	}

	s.urls = strings.Join(addrs, ",")
	s.client = func() *redis.Client {
		return redis.NewFailoverClient(&redis.FailoverOptions{ // as the comment of NewStore says
			MasterName:    "primary",
			SentinelAddrs: slices.Clone(addrs),
			Dialer:        (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
			DialTimeout:   time.Minute,
			DialerRetries: 1,
			MaxRetries:    -1,
		})
	}
	s.begin = func() {
		for i, h := range hosts {
			if i < n {
				fail(h)
			} else {
				h.leadTo(servers[i])
			}
		}
		if primary != nil { // a client asks a sentinel only when it needs a connection
			primary.do(t, "CLIENT", "KILL", "TYPE", "normal")
		}
	}
	return s
}

// roleSwap lets the primary and a replica swap roles, and keep their clients.
func roleSwap(t *testing.T, plugin string) situation {
	if plugin == "store" {
		old, next := startTCPRedis(t), startTCPRedis(t)
		next.follow(t, old)
		name := startHost(t, old.addr)
		return situation{
			client: redisClient(name.addr),
			begin: func() {
				old.do(t, "FAILOVER")
				old.awaitInfo(t, "role:slave", "master_failover_state:no-failover")
			},
			end:    func() { name.leadTo(next.addr) },
			reason: "READONLY",
		}
	}

	brokers := startBrokerCluster(t, 3)
	admin := brokers[0].connect(t)
	return situation{
		urls: brokers[0].url() + "," + brokers[1].url() + "," + brokers[2].url(),
		begin: func() {
			leader := func() *broker {
				for _, b := range brokers {
					if b.server.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, "grapevine-test") {
						return b
					}
				}
				return nil
			}
			register(t, openResolver(t, brokers[0].url()), transport.MakeAddr("nats", "a")) // the stream now exists
			var old *broker
			eventually(t, func() error {
				current := leader()
				old = cmp.Or(old, current)
				if current == nil {
					return errors.New("the stream has no leader")
				}
				if current == old {
					_, err := admin.Request("$JS.API.STREAM.LEADER.STEPDOWN.grapevine-test", nil, requestTimeout)
					return errors.Join(errors.New("the leader has not changed"), err)
				}
				return nil
			})
		},
	}
}

// standby lets a name lead to a standby for a while. The connections to the standby stay open afterward.
func standby(t *testing.T, plugin string) situation {
	var primary, other *broker
	var reason string
	switch plugin {
	case "store":
		return redisStandby(t, "yes")
	case "transport": // core NATS has no roles, so the standby is another server of the cluster
		brokers := startBrokerCluster(t, 2, func(o *server.Options) { o.Cluster.NoAdvertise = true })
		primary, other = brokers[0], brokers[1]
	case "resolver": // the standby is cut off from its cluster, so its JetStream has no leader
		primary, reason = startBroker(t), "JetStream system temporarily unavailable"
		other = startBrokerWith(t, &server.Options{
			JetStream:  true,
			ServerName: "standby",
			Cluster:    server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: server.RANDOM_PORT, NoAdvertise: true},
			Routes:     server.RoutesFromStr("nats://" + listenSilently(t).Addr().String()),
		})
		r := openResolver(t, other.url()) // a server that has just started does not answer at all
		eventually(t, func() error { return mentions(lists(t.Context(), r), reason) })
		r.Close()
	}
	name := startHost(t, primary.server.Addr().String())
	return situation{
		urls: name.addr,
		begin: func() {
			name.leadTo(other.server.Addr().String())
			name.disconnect()
		},
		end:    func() { name.leadTo(primary.server.Addr().String()) },
		reason: reason,
	}
}

// redisStandby is standby with a replica that has received none of the primary's writes.
func redisStandby(t *testing.T, servesStaleData string) situation {
	primary, replica := startTCPRedis(t), startTCPRedis(t)
	_, unreachable := reservePort(t)
	replica.do(t, "REPLICAOF", "127.0.0.1", unreachable)
	replica.do(t, "CONFIG", "SET", "replica-serve-stale-data", servesStaleData)
	name := startHost(t, primary.addr)
	return situation{
		client: redisClient(name.addr),
		begin: func() {
			name.leadTo(replica.addr)
			name.disconnect()
		},
		end:    func() { name.leadTo(primary.addr) },
		reason: "READONLY",
	}
}

// idleSessions lets the server close the connections on which it receives nothing.
func idleSessions(t *testing.T, plugin string) (s situation) {
	if plugin == "store" {
		r := startTCPRedis(t)
		return situation{client: redisClient(r.addr), begin: func() { r.do(t, "CONFIG", "SET", "timeout", 1) }, end: func() {}}
	}
	// A NATS client answers the server's pings, so it is idle only if its data is lost.
	b := startBrokerWith(t, &server.Options{JetStream: true, PingInterval: 500 * time.Millisecond, MaxPingsOut: 2})
	h := startHost(t, b.server.Addr().String())
	mute := func() { h.eachRoute(func(r *route) { r.dropsRequests.Store(true) }) }
	s = situation{urls: h.addr, begin: mute, repeat: mute, end: func() {}}
	if plugin == "transport" { // the resolver reconnects immediately, and so has no error to report
		s.reason = "stale connection"
	}
	return s
}

func connectionLimit(t *testing.T, plugin string) situation {
	if plugin == "store" {
		r := startTCPRedis(t)
		return situation{
			client: redisClient(r.addr),
			begin: func() {
				r.do(t, "CONFIG", "SET", "maxclients", 1) // the test's own connection
				r.do(t, "CLIENT", "KILL", "USER", "node")
			},
			end:    func() { r.do(t, "CONFIG", "SET", "maxclients", 1000) },
			reason: "max number of clients",
		}
	}
	// On loopback, the server's reset can arrive between the two writes of the client's handshake, and the client then reports
	// a broken pipe instead of reading the reason. The host delays the reset, as a network does.
	b, _, reload := startReloadableBroker(t)
	url := "nats://u:secret@" + startHost(t, b.server.Addr().String()).addr
	return situation{urls: url, begin: func() { reload(allowNoConnections) }, end: func() { reload(nil) }, reason: "maximum connections exceeded"}
}

func rejectedCredentials(t *testing.T, plugin string) situation {
	if plugin == "store" {
		r := startTCPRedis(t)
		return situation{
			client: redisClient(r.addr),
			begin: func() {
				r.do(t, "ACL", "SETUSER", "node", "resetpass", ">other")
				r.do(t, "CLIENT", "KILL", "USER", "node")
			},
			end:    func() { r.do(t, "ACL", "SETUSER", "node", ">secret") },
			reason: "WRONGPASS",
		}
	}
	_, url, reload := startReloadableBroker(t)
	return situation{urls: url, begin: func() { reload(changePassword) }, end: func() { reload(nil) }, reason: "authorization violation"}
}

// testFailover runs three nodes through a situation, during which node c restarts.
func testFailover(t *testing.T, plugin string, s situation) {
	healthy := startBroker(t).url()
	c := &failoverCluster{t: t, transportURLs: healthy, resolverURLs: healthy}
	switch plugin {
	case "transport":
		c.transportURLs = s.urls
	case "resolver":
		c.resolverURLs = s.urls
	case "store":
		c.client = s.client
	}
	t.Cleanup(func() {
		if log := c.log.String(); t.Failed() || strings.Contains(log, "secret") {
			t.Errorf("the log, which must not contain the password, is:\n%s", log)
		}
	})

	var members []*member
	for _, name := range []string{"a", "b", "c"} {
		m, err := c.start(patient(t), name)
		check(t, err)
		members = append(members, m)
	}
	for _, m := range members {
		check(t, m.Put(patient(t), "greeting:confirmed-"+m.name, []byte("before"), &gossip.WriteOptions{Stored: true}))
	}
	check(t, converge(patient(t), members, "before"))
	witness, closeWitness := c.openStore("witness") // shows what a store returns to a node that restarts
	defer closeWitness()
	check(t, witness.Put(patient(t), "key", []byte("confirmed")))

	s.begin()
	healthyAt := time.Now()
	restarted := make(chan error, 1)
	var restarting sync.WaitGroup
	defer restarting.Wait()
	restartCtx, cancelRestart := context.WithCancel(t.Context())
	defer cancelRestart()
	restarting.Go(func() {
		members[2].stop()
		var err error
		members[2], err = c.start(restartCtx, "c")
		restarted <- err
	})
	for _, m := range members[:2] {
		check(t, m.Put(patient(t), "greeting:"+m.name, []byte("during"), nil))
	}

	if s.end != nil {
		if value, err := witness.Get(patient(t), "key"); errors.Is(err, storage.ErrNotFound) || err == nil && string(value) != "confirmed" {
			t.Errorf("during the fault, Get = %q, %v, want the confirmed value or a failure", value, err)
		}
		if !c.awaitReason(s, members[:2]) {
			t.Errorf("the running nodes have not reported %q", s.reason)
		}
		s.end()
		healthyAt = time.Now()
	}

	// A node that cannot read its store does not run, so the limit for the cluster covers the reads of the restarted node.
	ctx, cancel := context.WithDeadline(t.Context(), healthyAt.Add(agreeWithin))
	defer cancel()
	select {
	case err := <-restarted:
		check(t, err)
	case <-ctx.Done():
		t.Fatalf("node c has not started within %v", agreeWithin)
	}
	check(t, converge(ctx, members, "after"))
	times := fmt.Sprintf("the cluster agrees after %.1fs", time.Since(healthyAt).Seconds())

	switch plugin {
	case "resolver": // a cluster that is connected agrees without its resolvers, so check them directly
		for _, m := range members {
			added := transport.MakeAddr("nats", "added-by-"+m.name)
			check(t, retry(ctx, func() error {
				_, err := m.seeds.Register(ctx, added)
				return err
			}))
		}
		for _, m := range members {
			check(t, retry(ctx, func() error {
				addrs, err := m.seeds.Resolve(ctx)
				if err == nil && len(addrs) != 2*len(members) {
					err = fmt.Errorf("Resolve = %v, want each node and the address that it has added", addrs)
				}
				return err
			}))
		}
		times += fmt.Sprintf(", and the resolvers after %.1fs", time.Since(healthyAt).Seconds())
	case "store":
		ctx, cancel := context.WithDeadline(t.Context(), healthyAt.Add(storeWithin))
		defer cancel()
		for _, m := range members {
			check(t, retry(ctx, func() error { return m.WaitStored(ctx) }))
		}
		times += fmt.Sprintf(", and the stores store after %.1fs", time.Since(healthyAt).Seconds())
		c.checkStored(members)
	}
	t.Log(times)
}

// converge lets each node write an entry, and waits until every node has them all.
func converge(ctx context.Context, members []*member, greeting string) error {
	var nodes []*node
	for _, m := range members {
		if err := m.Put(ctx, "greeting:"+m.name, []byte(greeting), nil); err != nil {
			return fmt.Errorf("write on node %s: %w", m.name, err)
		}
		nodes = append(nodes, m.node)
	}
	return agree(ctx, io.Discard, nodes, greeting)
}

// retry calls f until it succeeds or ctx is done, and returns its last error.
func retry(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// A failoverCluster starts nodes whose plugins have separate servers.
type failoverCluster struct {
	t                           *testing.T
	transportURLs, resolverURLs string
	client                      func() *redis.Client // nil if the stores are in memory
	memory                      sync.Map             // of *storage.Memory, by name
	log                         logBuffer
}

type member struct {
	*node
	seeds *Resolver
}

func (c *failoverCluster) openStore(name string) (_ storage.Store, closeStore func() error) {
	if c.client == nil {
		store, _ := c.memory.LoadOrStore(name, new(storage.Memory))
		return store.(*storage.Memory), func() error { return nil }
	}
	client := c.client()
	return NewStore(client, name), client.Close
}

// start starts a node. It repeats a start that fails, as a program must if it waits for its servers.
func (c *failoverCluster) start(ctx context.Context, name string) (m *member, err error) {
	err = retry(ctx, func() (err error) {
		m, err = c.tryStart(ctx, name)
		return err
	})
	return m, err
}

func (c *failoverCluster) tryStart(ctx context.Context, name string) (_ *member, err error) {
	var closers []func() error
	stop := sync.OnceValue(func() error {
		for _, closer := range slices.Backward(closers) {
			closer()
		}
		return nil
	})
	defer func() {
		if err != nil {
			stop()
		} else {
			c.t.Cleanup(func() { stop() })
		}
	}()

	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}) // a reason must reach the log through the plugin
	adapter, err := OpenBroker(c.transportURLs, "test", quiet)
	if err != nil {
		return nil, err
	}
	links, err := msgtransport.Listen(ctx, transport.MakeAddr("nats", name), adapter, nil)
	if err != nil {
		return nil, err
	}
	closers = append(closers, links.Close)
	seeds, err := OpenResolver(c.resolverURLs, "test", quiet)
	if err != nil {
		return nil, err
	}
	store, closeStore := c.openStore(name)
	closers = append(closers, closeStore, func() error { seeds.Close(); return nil })
	if _, err := seeds.Register(ctx, links.Addr()); err != nil {
		return nil, err
	}
	g, err := gossip.New(gossip.Config{
		ClusterID: "test",
		Name:      name,
		Transport: links,
		Resolvers: []resolver.Resolver{seeds},
		Store:     store,
		KeepInfos: []string{"greeting:"},
		Logger:    slog.New(slog.NewTextHandler(&c.log, nil)).With("node", name),
	})
	if err != nil {
		return nil, err
	}
	closers = append(closers, g.Start(context.WithoutCancel(ctx)))
	if err := g.WaitRestored(ctx); err != nil {
		return nil, err
	}
	return &member{node: &node{Gossip: g, name: name, stop: stop}, seeds: seeds}, nil
}

// awaitReason waits for faultLasts, and until the log or the status of a running node has the situation's reason.
func (c *failoverCluster) awaitReason(s situation, running []*member) (found bool) {
	const repeatEvery = 8 * time.Second
	const giveUpAfter = 90 * time.Second // a node logs a recurring error once a minute
	start := time.Now()
	repeatedAt := start
	for ; time.Since(start) < faultLasts || !found && time.Since(start) < giveUpAfter; time.Sleep(100 * time.Millisecond) {
		if s.repeat != nil && time.Since(repeatedAt) > repeatEvery {
			s.repeat()
			repeatedAt = time.Now()
		}
		for _, m := range running {
			status := m.Status()
			report := fmt.Sprint(status.AddressError, status.StoreError)
			for line := range strings.Lines(c.log.String()) {
				if strings.Contains(line, " node="+m.name+" ") {
					report += line
				}
			}
			found = found || mentions(errors.New(report), s.reason) == nil
		}
	}
	return found
}

// checkStored stops the nodes, and starts each alone, so that it can get its confirmed writes only from its store.
func (c *failoverCluster) checkStored(members []*member) {
	for _, m := range members {
		m.stop()
	}
	for _, old := range members {
		m, err := c.start(patient(c.t), old.name)
		check(c.t, err)
		for key, want := range map[string]string{"greeting:confirmed-" + m.name: "before", "greeting:" + m.name: "after"} {
			if got, err := m.GetInfo(key); string(got) != want {
				c.t.Errorf("on node %s, GetInfo(%q) = %q, %v, want %q", m.name, key, got, err, want)
			}
		}
		m.stop()
	}
}

// A logBuffer is a buffer that is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(data []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(data)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// A tcpRedis is a Redis server on loopback, with the user "node" and the password "secret".
type tcpRedis struct {
	port  int
	addr  string
	admin *redis.Client // has one connection
}

func startTCPRedis(t *testing.T) *tcpRedis {
	r := launchTCPRedis(t, `
appendonly yes
appendfsync always
save ""
repl-diskless-sync-delay 0
`)
	r.do(t, "ACL", "SETUSER", "node", "on", ">secret", "~*", "+@all")
	return r
}

func startSentinel(t *testing.T, primary *tcpRedis) (addr string) {
	return launchTCPRedis(t, fmt.Sprintf("sentinel monitor primary 127.0.0.1 %d 2\n", primary.port), "--sentinel").addr
}

func launchTCPRedis(t *testing.T, config string, args ...string) *tcpRedis {
	needRedis(t)
	_, port := reservePort(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "redis.conf")
	check(t, os.WriteFile(file, fmt.Appendf(nil, "bind 127.0.0.1\nport %d\n%s", port, config), 0o600))
	cmd := exec.Command("redis-server", append([]string{file}, args...)...)
	cmd.Dir = dir
	check(t, cmd.Start())
	r := &tcpRedis{port: port, addr: loopback(port)}
	r.admin = redis.NewClient(&redis.Options{Addr: r.addr, PoolSize: 1, ReadTimeout: patience})
	t.Cleanup(func() {
		r.admin.Close()
		cmd.Process.Kill()
		cmd.Wait()
	})
	eventually(t, func() error { return r.admin.Ping(t.Context()).Err() })
	return r
}

func (r *tcpRedis) do(t *testing.T, command ...any) {
	t.Helper()
	check(t, r.admin.Do(t.Context(), command...).Err())
}

// awaitInfo waits until the server's description of its replication has all the given parts.
func (r *tcpRedis) awaitInfo(t *testing.T, parts ...string) {
	t.Helper()
	eventually(t, func() error {
		info, err := r.admin.Info(t.Context(), "replication").Result()
		for _, part := range parts {
			if err == nil && !strings.Contains(info, part) {
				err = fmt.Errorf("INFO lacks %q:\n%s", part, info)
			}
		}
		return err
	})
}

// follow makes r a replica of primary, and waits until it has caught up.
func (r *tcpRedis) follow(t *testing.T, primary *tcpRedis) {
	r.do(t, "REPLICAOF", "127.0.0.1", primary.port)
	r.awaitInfo(t, "master_link_status:up")
	primary.awaitInfo(t, "state=online")
}

// redisClient returns a function that opens a client with the default options.
func redisClient(addr string) func() *redis.Client {
	return func() *redis.Client {
		return redis.NewClient(&redis.Options{Addr: addr, Username: "node", Password: "secret"})
	}
}
