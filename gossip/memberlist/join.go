package memberlist

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// join joins through memberlist, and then through the hosts that accepted a connection but did not respond in
// memberlist's protocol, because those may be native members. A host that memberlist has refused, for example because
// of Config.Merge, is not tried again.
func (b *bridge) join(existing []string) (int, error) {
	b.hasCalledJoin.Store(true)
	b.copyMeta()
	stop := b.port.joins.watch(existing)
	joined, err := b.list.Join(existing)
	for _, addr := range stop() {
		if linkErr := b.joinNative(addr); linkErr != nil {
			err = errors.Join(err, linkErr)
		} else {
			joined++
		}
	}
	if joined == 0 {
		return 0, err
	}
	return joined, nil
}

func (b *bridge) joinNative(addr string) error {
	until := time.Now().Add(max(b.conf.TCPTimeout, linkTimeout))
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	<-b.port.opened
	b.dialer.permit(addr, permit{until: until, isChosen: true})
	defer b.dialer.permit(addr, permit{isChosen: true})
	node := b.node()
	seed, err := node.Join(ctx, addr)
	if err != nil {
		return err
	}
	b.roster.refresh()
	// Applications expect to have the cluster's state when Join returns, and only another bridge can send it.
	for _, e := range b.roster.snapshot() {
		if e.listed == nil && e.peer.isBridge && e.peer.isAlive() && b.roster.census().listed == 1 && ctx.Err() == nil &&
			b.port.checkIdentity(ctx, e.peer) == nil {
			b.joinBridge(e.peer)
		}
	}
	if b.roster.entry(node.NodeName(seed.NodeID)).shown() == nil {
		return errors.New("join " + addr + ": the member there was not accepted; see the log")
	}
	return nil
}

// joinWatchers tells the calls of Join in progress which of the hosts that memberlist dials do not speak its protocol.
// Observing the dials, instead of resolving the hosts again, keeps memberlist's rules for names, ports and DNS. It is
// safe for concurrent use.
type joinWatchers struct {
	mu     sync.Mutex // guards active and its elements
	active []*joinWatcher
}

type joinWatcher struct {
	hosts []string
	addrs map[string]bool
}

// mayHaveDialed reports whether the call of Join may have caused a dial. memberlist names the member in all of its own dials,
// which may reach another process at the address of a failed member. Join names it only for a host of the form "name/address".
func (w *joinWatcher) mayHaveDialed(to Address) bool {
	return to.Name == "" || slices.ContainsFunc(w.hosts, func(host string) bool { return strings.HasPrefix(host, to.Name+"/") })
}

// watch starts to collect the addresses of the given hosts. The returned function stops that, and returns them.
func (w *joinWatchers) watch(hosts []string) (stop func() []string) {
	watcher := &joinWatcher{hosts, make(map[string]bool)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active = append(w.active, watcher)
	return func() []string {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.active = slices.DeleteFunc(w.active, func(x *joinWatcher) bool { return x == watcher })
		return slices.Sorted(maps.Keys(watcher.addrs))
	}
}

// observe returns the connection that memberlist should use in place of c, which it has dialed.
func (w *joinWatchers) observe(c net.Conn, to Address) net.Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	watchers := slices.DeleteFunc(slices.Clone(w.active), func(x *joinWatcher) bool { return !x.mayHaveDialed(to) })
	if len(watchers) == 0 {
		return c
	}
	return &observedConn{Conn: c, report: func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, x := range watchers {
			x.addrs[to.Addr] = true
		}
	}}
}

// An observedConn calls report if its peer responds as a Grapevine node does, or closes the connection without a
// response. The response of a native member can be lost, because it closes the connection with unread data.
type observedConn struct {
	net.Conn
	report      func()
	hasResponse bool // memberlist uses a connection on one goroutine
}

func (c *observedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.hasResponse {
		c.hasResponse = true
		if streamtransport.IsFirstByte(b[0]) {
			c.report()
		}
	}
	return n, c.check(err)
}

func (c *observedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.check(err)
}

func (c *observedConn) check(err error) error {
	if err != nil && !c.hasResponse && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.report()
	}
	return err
}
