package memberlist

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	linkTimeout = 5 * time.Second // limits one attempt to link to a member
	maxLinking  = 4               // number of concurrent attempts
	roundPause  = 20 * time.Millisecond

	// The delay before an attempt to introduce a member triples from minRetry to maxRetry.
	minRetry = time.Second
	maxRetry = 10 * time.Minute
)

// isUnlinked reports whether only memberlist lists the member, which may be a bridge in another Grapevine cluster.
func (e entry) isUnlinked() bool { return e.listed != nil && e.peer.NodeID == 0 }

// isUnlisted reports whether the member is a running bridge that memberlist does not list.
func (e entry) isUnlisted() bool { return e.listed == nil && e.peer.isBridge && e.peer.isAlive() }

// A retry is the backoff of the attempts to introduce one member.
type retry struct {
	isUnlinked bool
	due        time.Time
	delay      time.Duration
}

// introduce introduces to each protocol the members that only the other one knows, until ctx is done.
func (b *bridge) introduce(ctx context.Context) {
	retries := make(map[string]retry)
	for !b.hasLeft.Load() && !b.isStopping.Load() {
		var attempts sync.WaitGroup
		due := b.dueIntroductions(retries, time.Now())
		for _, e := range due {
			if e.isUnlinked() {
				attempts.Go(func() { b.link(ctx, e.listed) })
			} else {
				attempts.Go(func() { b.rejoin(e.peer) })
			}
		}
		attempts.Wait()
		if sleep(ctx, roundPause) && len(due) > 0 {
			continue
		}
		var tick <-chan time.Time
		if len(retries) > 0 {
			tick = time.After(minRetry)
		}
		select {
		case <-b.roster.changed:
		case <-tick:
		case <-b.node.Done():
			return
		}
	}
}

// dueIntroductions returns the members to introduce now, and updates their backoffs in retries.
//
// memberlist's protocol cannot say that a member is upgraded, so the member has to be dialed, which makes a legacy member
// log an error. To keep that rare, only the bridge with the lowest ID in each Grapevine cluster dials. A long backoff
// delays no upgrade, because a new bridge is a cluster of its own, and dials everyone until it finds another.
func (b *bridge) dueIntroductions(retries map[string]retry, now time.Time) (due []entry) {
	entries, counts := b.roster.snapshot(), b.roster.census()
	delete(entries, b.conf.Name)
	links, joins := maxLinking, 1 // one join fetches the whole member list
	for _, e := range entries {
		if e.peer.isBridge && e.peer.isAlive() && e.peer.NodeID < b.node.GetNodeID() {
			links = 0
		}
	}
	for name, r := range retries {
		if e := entries[name]; r.isUnlinked && !e.isUnlinked() || !r.isUnlinked && !e.isUnlisted() {
			delete(retries, name)
		}
	}
	for name, e := range entries {
		budget, isAlone := &links, counts.peers == 1
		if e.isUnlisted() {
			budget, isAlone = &joins, counts.listed == 1
		} else if !e.isUnlinked() {
			continue
		}
		r, isKnown := retries[name]
		if !isKnown { // the other protocol is probably about to hear of the member, unless it knows no other member
			r = retry{e.isUnlinked(), now.Add(minRetry), minRetry}
		}
		if *budget > 0 && (!now.Before(r.due) || isAlone && r.delay == minRetry) {
			*budget--
			r.delay = min(3*r.delay, maxRetry)
			r.due = now.Add(r.delay)
			due = append(due, e)
		}
		retries[name] = r
	}
	return due
}

// link merges the Grapevine cluster with that of a member. Failure is normal, because the member may not be upgraded.
func (b *bridge) link(ctx context.Context, member *Node) {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	_, _ = b.node.Gossip.Join(ctx, transport.MakeAddr("tcp", member.Address()))
}

// rejoin makes memberlist join a bridge. memberlist logs a failure.
func (b *bridge) rejoin(p peer) {
	host := p.Address
	if !strings.Contains(p.Name, "/") {
		host = p.Name + "/" + host // Config.RequireNodeNames and some transports need the name
	}
	_, _ = b.list.Join([]string{host})
}

// dial opens a stream for the Grapevine node.
//
// Grapevine keeps dialing a failed member for an hour, whereas memberlist gives up after seconds. By then another cluster
// may use the address, and if neither has a label or a key, the two would merge. So dial first checks who is there.
func (b *bridge) dial(ctx context.Context, addr transport.Addr) (net.Conn, error) {
	name, isLost := b.roster.nameAt(addr.String())
	to := Address{Addr: addr.String(), Name: name}
	if isLost && b.conf.Label == "" && b.keys.ring == nil {
		if err := b.queryName(ctx, to); err != nil {
			return nil, err
		}
	}
	return b.port.dial(ctx, to)
}

// nameQuery is the first byte of a stream that asks whether a bridge has a certain name. The node ID of that name follows,
// in eight big-endian bytes. If the name matches, the bridge responds with nameQuery. It then closes the stream.
const nameQuery = '?'

func (b *bridge) queryName(ctx context.Context, to Address) error {
	c, err := b.port.dial(ctx, to)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(binary.BigEndian.AppendUint64([]byte{nameQuery}, uint64(gossip.MakeNodeID(to.Name)))); err != nil {
		return err
	}
	var response [1]byte
	if _, err := io.ReadFull(c, response[:]); err != nil || response[0] != nameQuery {
		return fmt.Errorf("the process at %s is not the bridge %q", to.Addr, to.Name)
	}
	return nil
}

func answerNameQuery(c net.Conn, name string) {
	var id uint64
	if binary.Read(c, binary.BigEndian, &id) == nil && gossip.NodeID(id) == gossip.MakeNodeID(name) {
		_, _ = c.Write([]byte{nameQuery}) // if this fails, the peer asks again
	}
}
