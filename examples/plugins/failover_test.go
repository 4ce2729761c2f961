//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
)

// Once a healthy server can be reached, the nodes must agree and store within these times.
const (
	agreeLimit = time.Minute
	storeLimit = 2 * time.Minute
)

// TestFailover needs Linux for further loopback addresses, and to make a host dark. Its cases mostly wait, so they run on
// goroutines of their own, whatever the value of -parallel.
func TestFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("the cases wait for timeouts")
	}
	withRoles := []kind{kindRedis, kindPostgres} // MQTT has no primary
	cases := []struct {
		name  string
		kinds []kind
		run   func(*trial)
	}{
		{name: "one dark", kinds: kinds, run: loseHosts(1, darken)},
		{name: "two dark", kinds: kinds, run: loseHosts(2, darken)},
		{name: "one refusing", kinds: kinds, run: loseHosts(1, refuse)},
		{name: "two refusing", kinds: kinds, run: loseHosts(2, refuse)},
		{name: "one silent", kinds: kinds, run: loseHosts(1, silence)},
		{name: "two silent", kinds: kinds, run: loseHosts(2, silence)},
		{name: "two addresses of a name", kinds: kinds, run: loseAddresses},
		{name: "swap behind a name", kinds: withRoles, run: swapBehindName},
		{name: "swap in a list", kinds: withRoles, run: swapInList},
		{name: "dark primary", kinds: withRoles, run: losePrimary},
		{name: "name leads to standby", kinds: withRoles, run: visitStandby},
		{name: "idle sessions", kinds: kinds, run: endIdleSessions},
		{name: "connection limit", kinds: kinds, run: reachLimit},
		{name: "rejected credentials", kinds: kinds, run: rejectCredentials},
		{name: "guide, two silent", kinds: []kind{kindRedis}, run: withGuide(loseHosts(2, silence))},
		{name: "guide, swap in a list", kinds: []kind{kindRedis}, run: withGuide(swapInList)},
		{name: "guide, idle sessions", kinds: []kind{kindRedis}, run: withGuide(endIdleSessions)},
		{name: "guide, rejected credentials", kinds: []kind{kindRedis}, run: withGuide(rejectCredentials)},
	}
	var wg sync.WaitGroup
	var setup sync.Mutex // lets one case at a time start its servers, which takes most of the CPU time
	for _, c := range cases {
		for _, k := range c.kinds {
			wg.Go(func() {
				t.Run(c.name+"/"+string(k), func(t *testing.T) {
					setup.Lock()
					r := &trial{T: t, kind: k, endSetup: sync.OnceFunc(setup.Unlock)}
					defer r.endSetup()
					r.server = startServer(t, k)
					c.run(r)
				})
			})
		}
	}
	wg.Wait()
}

// withGuide returns the case run with the adapter of guide_test.go.
func withGuide(run func(*trial)) func(*trial) {
	return func(r *trial) {
		r.usesGuide = true
		run(r)
	}
}

// loseHosts returns a case in which the first n of three hosts fail for good. All three lead to one server, as the members
// of a clustered broker or the poolers of a database do.
func loseHosts(n int, fail func(*trial, *front)) func(*trial) {
	return func(r *trial) {
		fronts := []*front{newFront(r, r.server.addr, 0), newFront(r, r.server.addr, 0), newFront(r, r.server.addr, 0)}
		r.start(fronts[0].addr, fronts[1].addr, fronts[2].addr)
		for _, f := range slices.Backward(fronts[:n]) {
			fail(r, f)
		}
		r.restart()
		r.wantRecovery()
	}
}

func refuse(_ *trial, f *front)  { f.refuse() }
func silence(_ *trial, f *front) { f.silence() }

// darken makes a front drop all packets, as a host without power does. A socket filter does that for new connections.
func darken(r *trial, f *front) {
	f.silence()
	dropPackets(r, f.listener.(*net.TCPListener))
	if _, err := net.DialTimeout("tcp", f.addr, 100*time.Millisecond); !os.IsTimeout(err) && !errors.Is(err, context.DeadlineExceeded) {
		r.Fatalf("a dial of a dark host returned %v, want a timeout", err)
	}
}

// dropPackets makes a socket discard every packet that arrives. Some kernels allow that only to root. For another user, the test
// is then skipped.
func dropPackets(t testing.TB, socket syscall.Conn) {
	t.Helper()
	raw, err := socket.SyscallConn()
	check(t, err)
	dropAll := []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}}
	//lint:ignore SA1019 the replacement would be a further direct dependency
	check(t, raw.Control(func(fd uintptr) { err = syscall.AttachLsf(int(fd), dropAll) }))
	if errors.Is(err, syscall.EPERM) {
		t.Skip("on this kernel, the test needs root for a socket filter")
	}
	check(t, err)
}

// loseAddresses gives the nodes one name, whose first address goes dark, and whose second one goes silent.
func loseAddresses(r *trial) {
	var fronts []*front
	var port string
	eventually(r, func() error { // the port may be in use at the other addresses
		fronts = []*front{newFront(r, r.server.addr, 0)}
		_, port, _ = net.SplitHostPort(fronts[0].addr)
		for _, ip := range []string{"127.0.0.2", "127.0.0.3"} {
			f, err := startFront(r, ip+":"+port, r.server.addr, 0)
			if err != nil {
				return err
			}
			fronts = append(fronts, f)
		}
		return nil
	})
	r.start(severalName + ":" + port)
	silence(r, fronts[1])
	darken(r, fronts[0])
	r.restart()
	r.wantRecovery()
}

func swapBehindName(r *trial) {
	replica := startReplica(r, r.server)
	name := newFront(r, r.server.addr, 0)
	r.start(name.addr)
	swapRoles(r, replica)
	name.lead(replica.addr)
	r.restart()
	r.wantRecovery()
	r.wantReason(map[kind]string{kindRedis: "is a replica", kindPostgres: "read-only"})
}

func swapInList(r *trial) {
	replica := startReplica(r, r.server)
	r.start(r.server.addr, replica.addr)
	swapRoles(r, replica)
	r.restart()
	r.wantRecovery()
	r.wantReason(map[kind]string{kindRedis: "is a replica", kindPostgres: "read-only"})
}

// swapRoles makes replica the primary. Both servers keep their clients. PostgreSQL cannot become a standby without a
// restart, so the old primary becomes read-only, as in a planned switchover.
func swapRoles(r *trial, replica *server) {
	if r.kind == kindRedis {
		r.server.redis(r, "FAILOVER")
		r.server.awaitLink(r)
		return
	}
	r.server.set(r, "default_transaction_read_only", "on")
	promote(r, replica)
}

// losePrimary lets the primary go dark, and promotes the replica, which is the next host in the list.
func losePrimary(r *trial) {
	replica := startReplica(r, r.server)
	primary := newFront(r, r.server.addr, 0)
	r.start(primary.addr, replica.addr)
	darken(r, primary)
	r.restart()
	promote(r, replica)
	r.wantRecovery()
}

// promote makes replica a primary. With PostgreSQL, it first waits until the replica has all confirmed writes.
func promote(r *trial, replica *server) {
	if r.kind == kindRedis {
		replica.redis(r, "REPLICAOF", "NO", "ONE")
		return
	}
	position := r.server.query(r, "SELECT pg_current_wal_flush_lsn()")
	replica.await(r, "SELECT pg_last_wal_replay_lsn() >= '"+position+"'", "t")
	replica.await(r, "SELECT pg_promote()", "t")
}

// visitStandby lets the name lead to a standby until the nodes have reconnected there and have tried to store.
func visitStandby(r *trial) {
	replica := startReplica(r, r.server)
	name := newFront(r, r.server.addr, 0)
	r.start(name.addr)
	name.lead(replica.addr)
	name.disconnect()
	r.restart()
	r.wantReason(map[kind]string{kindRedis: "is a replica", kindPostgres: "during recovery"})
	r.wantStoreReason("read only")
	name.lead(r.server.addr)
	r.wantRecovery()
}

// endIdleSessions leaves the server's timeout in force until the end.
func endIdleSessions(r *trial) {
	name := newFront(r, r.server.addr, 0)
	if r.kind == kindPostgres {
		r.server.set(r, "idle_session_timeout", "5s")
	}
	r.start(name.addr)
	switch r.kind {
	case kindMQTT: // mosquitto ends only sessions that miss their keepalive, but a load balancer may end any
		name.disconnect()
	case kindRedis: // the timeout spares subscribers
		r.server.redis(r, "CONFIG", "SET", "timeout", "1")
		r.server.redis(r, "CLIENT", "KILL", "TYPE", "pubsub")
	}
	r.restart()
	r.wantReason(map[kind]string{kindMQTT: "the connection was lost: ", kindRedis: "the subscription has ended: ", kindPostgres: "idle-session timeout"})
	r.wantRecovery()
}

// reachLimit disconnects the nodes, and lets other clients take all connections of the server for a while.
func reachLimit(r *trial) {
	switch r.kind {
	case kindMQTT:
		config, err := os.ReadFile(filepath.Join(r.server.dir, "config"))
		check(r, err)
		r.server.writeFile(r, "config", string(config)+"max_connections 20\n")
	case kindRedis:
		r.server.argv = append(r.server.argv, "--maxclients", "20")
	case kindPostgres:
		r.server.argv = append(r.server.argv, "--max_connections=25")
	}
	r.server.kill()
	r.server.start(r)
	name := newFront(r, r.server.addr, 0)
	r.start(name.addr)

	name.lead(closedPort(r))
	name.disconnect()
	others, release := context.WithCancel(r.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer release()
	isFull := make(chan struct{}, 1)
	wg.Go(func() { // also takes the connections that the server is slow to release
		for others.Err() == nil {
			if r.server.occupy(others) != nil {
				select {
				case isFull <- struct{}{}:
				default:
				}
				time.Sleep(200 * time.Millisecond)
			}
		}
	})
	receive(r, isFull, "the server to refuse a connection")
	name.lead(r.server.addr)

	r.restart()
	// mosquitto closes the connection without a reason.
	r.wantReason(map[kind]string{kindMQTT: "network Error", kindRedis: "max number of clients", kindPostgres: "too many clients"})
	r.wantStoreReason("too many clients")
	release()
	r.wantRecovery()
}

// occupy opens a connection that lasts as long as ctx.
func (s *server) occupy(ctx context.Context) error {
	if s.kind == kindPostgres {
		conn, err := pgx.Connect(ctx, s.url())
		if err == nil {
			context.AfterFunc(ctx, func() { conn.Close(context.Background()) })
		}
		return err
	}
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		return err
	}
	conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := conn.Read(make([]byte, 1)); !os.IsTimeout(err) {
		conn.Close()
		return errors.New("the server has refused the connection")
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return nil
}

func rejectCredentials(r *trial) {
	name := newFront(r, r.server.addr, 0)
	r.start(name.addr)
	var setPassword func(string) // through a session that outlives the change
	switch r.kind {
	case kindMQTT:
		setPassword = func(p string) {
			r.server.writeFile(r, "passwords", mosquittoPasswords(p))
			check(r, r.server.cmd.Process.Signal(syscall.SIGHUP))
		}
	case kindRedis:
		admin := r.server.redisClient(r)
		setPassword = func(p string) { check(r, admin.ConfigSet(r.Context(), "requirepass", p).Err()) }
	case kindPostgres:
		admin := openPool(r, r.server.addr)
		setPassword = func(p string) { execSQL(r, admin, "ALTER ROLE grapevine PASSWORD '"+p+"'") }
	}
	reasons := map[kind]string{kindMQTT: "not Authorized", kindRedis: "WRONGPASS", kindPostgres: "password authentication failed"}
	setPassword("other")
	eventually(r, func() error { // mosquitto reloads its passwords in the background
		conn, err := r.kind.broker(r, r.server.addr, cluster).Connect(patient(r), "probe", discard)
		if err == nil {
			conn.Close()
			return errors.New("the server still accepts the password")
		}
		return nil
	})
	name.disconnect()
	r.restart()
	r.wantReason(reasons)
	r.wantStoreReason(reasons[kindPostgres])
	setPassword(password)
	r.wantRecovery()
}

// A trial is one case on one kind of server, with the nodes a, b and c. With PostgreSQL, each has a pool of its own,
// without any setting that helps in a failover.
type trial struct {
	*testing.T
	kind     kind
	server   *server
	endSetup func()

	usesGuide bool // see withGuide
	hosts     string
	keys      *transport.Keyring
	nodes     []node
	stop      func() // stops node c
	restarted chan node
	log       journal
}

// start starts the nodes, and lets each store an entry.
func (r *trial) start(hosts ...string) {
	r.endSetup() // the nodes of a new cluster mostly wait
	var err error
	r.hosts = strings.Join(hosts, ",")
	r.keys, err = transport.NewKeyring([]byte(rand.Text()))
	check(r, err)
	r.Cleanup(func() {
		log := r.log.String()
		if strings.Contains(log, password) {
			r.Error("the log has the password")
		}
		if r.Failed() {
			r.Logf("the end of the log:\n%s", log[max(0, len(log)-4000):])
		}
	})
	r.nodes = startTogether(r.T, []string{"a", "b", "c"}, func(name string) (node, error) {
		for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
			n, stop, err := r.startNode(name)
			if err == nil {
				r.Cleanup(stop)
				if name == "c" {
					r.stop = stop
				}
			}
			if err == nil || time.Since(start) > patience {
				return n, err
			}
		}
	})
	check(r, greet(patient(r), r.nodes, "before", &gossip.WriteOptions{Stored: r.kind == kindPostgres}))
	check(r, agree(patient(r), r.nodes, "before"))
	if r.kind == kindPostgres {
		check(r, set(patient(r), r.openWitness(), "before"))
	}
}

// openWitness opens a store that belongs to no node. Unlike the entries of the nodes, its value cannot return from memory.
func (r *trial) openWitness() *PostgresStore {
	b, err := parseBackend(r.kind.url(r.hosts), cluster) // its pool finds the primary quickly
	check(r, err)
	pool, err := pgxpool.NewWithConfig(r.Context(), b.database)
	check(r, err)
	r.Cleanup(pool.Close)
	s, err := OpenPostgresStore(patient(r), pool, "witness")
	check(r, err)
	return s
}

// startNode starts a node as a new process would.
func (r *trial) startNode(name string) (_ node, stop func(), _ error) {
	b, err := parseBackend(r.kind.url(r.hosts), cluster)
	if err != nil {
		return node{}, nil, err
	}
	if r.usesGuide {
		b.broker = nearbyRedis(redis.Options{Password: password}, cluster, strings.Split(r.hosts, ","))
	}
	var pool *pgxpool.Pool
	closePool := func() {}
	if r.kind == kindPostgres {
		if pool, err = pgxpool.New(r.Context(), r.kind.url(r.hosts)); err != nil {
			return node{}, nil, err
		}
		closePool = func() { go pool.Close() } // waits for connections that do not respond
	}
	g := group{broker: b.broker, keys: r.keys, pool: pool, logger: slog.New(slog.NewTextHandler(&r.log, nil))}
	n, err := g.startNode(r.Context(), name)
	if err != nil {
		closePool()
		return node{}, nil, err
	}
	return n, sync.OnceFunc(func() {
		n.Close()
		closePool()
	}), nil
}

// restart stops node c, and starts it again in the background. A node cannot start without its servers, so restart
// repeats a start that fails, as a supervisor would.
func (r *trial) restart() {
	r.restarted = make(chan node, 1)
	done := make(chan struct{})
	r.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		r.stop()
		for r.Context().Err() == nil {
			n, stop, err := r.startNode("c")
			if err == nil {
				r.restarted <- n
				<-r.Context().Done()
				stop()
				return
			}
			fmt.Fprintln(&r.log, "the start of node c has failed:", err)
			time.Sleep(time.Second)
		}
	}()
}

// wantReason waits until a running node has logged the reason for its kind of server, or shows it in its status.
func (r *trial) wantReason(reasons map[kind]string) {
	want := reasons[r.kind]
	r.await("the reason "+want, func() bool {
		for line := range strings.Lines(r.log.String()) {
			if strings.Contains(line, "no connection to the broker") && strings.Contains(line, want) {
				return true
			}
		}
		return strings.Contains(fmt.Sprint(r.nodes[0].Status().AddressError), want)
	})
}

// wantStoreReason lets node a write, and waits until its status says why it cannot store.
func (r *trial) wantStoreReason(want string) {
	if r.kind != kindPostgres {
		return
	}
	r.await("the store's reason "+want, func() bool {
		check(r, greet(r.Context(), r.nodes[:1], rand.Text(), nil))
		return strings.Contains(fmt.Sprint(r.nodes[0].Status().StoreError), want)
	})
}

// await reports an error unless isThere returns true within patience. The case continues, so that it also tests the recovery.
func (r *trial) await(what string, isThere func() bool) {
	for start := time.Now(); !isThere(); time.Sleep(200 * time.Millisecond) {
		if time.Since(start) > patience {
			r.Errorf("after %v, the nodes have not reported %s", patience, what)
			return
		}
	}
}

// wantRecovery checks that the nodes agree and store in time, counting from the call.
func (r *trial) wantRecovery() {
	start := time.Now()
	agreeing, cancel := context.WithTimeout(r.Context(), agreeLimit)
	defer cancel()
	storing, cancel := context.WithTimeout(r.Context(), storeLimit)
	defer cancel()
	check(r, greet(agreeing, r.nodes[:2], "after", nil))
	select {
	case r.nodes[2] = <-r.restarted:
	case <-agreeing.Done():
		r.Fatalf("node c has not started within %v", agreeLimit)
	}
	if r.kind == kindPostgres {
		if got, err := r.nodes[2].GetInfo("greeting:c"); string(got) != "before" {
			r.Errorf("after its restart, node c has the greeting %q, %v, want the one that it had stored", got, err)
		}
	}
	check(r, greet(agreeing, r.nodes[2:], "after", nil))
	if err := agree(agreeing, r.nodes, "after"); err != nil {
		r.Fatalf("the nodes do not agree within %v: %v", agreeLimit, err)
	}
	agreed := time.Since(start)
	if r.kind != kindPostgres {
		r.Logf("the nodes agree after %.1f s", agreed.Seconds())
		return
	}

	for {
		err := greet(storing, r.nodes, "stored", &gossip.WriteOptions{Stored: true})
		if err == nil {
			break
		}
		if storing.Err() != nil {
			r.Fatalf("the nodes agree after %.1f s, but do not store within %v: %v", agreed.Seconds(), storeLimit, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
	r.Logf("the nodes agree after %.1f s, and store after %.1f s", agreed.Seconds(), time.Since(start).Seconds())
	wantValue(r.T, r.openWitness(), "before")
}
