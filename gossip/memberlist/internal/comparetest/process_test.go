package comparetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	ml "github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
	bridged "github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A list is the part of the API that both libraries have.
type list interface {
	Join([]string) (int, error)
	Leave(time.Duration) error
	Shutdown() error
	Members() []*ml.Node
	NumMembers() int
	UpdateNode(time.Duration) error
	SendReliable(*ml.Node, []byte) error
}

// A rebroadcast is what an application does with a broadcast that it sees for the first time.
type rebroadcast int

const (
	rebroadcastsNow rebroadcast = iota
	rebroadcastsLater
	reencodes
	neverRebroadcasts
)

// A proc is a process that runs an ordinary application. Messages that begin with "!" are direct, and are not rebroadcast.
type proc struct {
	w        *world
	kind     kind
	name, ip string
	nic      *nic
	conf     *ml.Config
	list     list
	node     *grapevine.Node // only if native
	queue    ml.TransmitLimitedQueue
	stopped  bool
	run      int // distinguishes the processes of a world

	// A world's tune may set these fields.
	rebroadcast rebroadcast
	inbox       chan string   // if not nil, NotifyMsg leaves broadcasts here, and drops them if it is full
	workTime    time.Duration // the time to handle a message from the inbox
	directTime  time.Duration // the time to handle a direct message

	handlingTime time.Duration    // the time that NotifyMsg takes for a broadcast
	onNew        func(msg string) // if not nil, called for each new message
	declaresIDs  bool             // whether a bridge gets a correct Options.BroadcastID
	opts         bridged.Options

	delivering atomic.Int32 // the calls of NotifyMsg for broadcasts that are in progress

	mu         sync.Mutex
	meta       string
	got        map[string]time.Time
	view       map[string]string // metadata by name, according to the events
	violations []string          // the promises of memberlist that were broken
	log        strings.Builder
	arrivals   arrivals
	arrived    map[string]bool
	versions   map[string]int // the latest version of each key
}

func (p *proc) addr() string { return net.JoinHostPort(p.ip, strconv.Itoa(gossipPort)) }

func (p *proc) startNative(seeds []string) error {
	p.nic.noUDP, p.rebroadcast = true, neverRebroadcasts
	t, err := streamtransport.Listen("", &streamtransport.Options{
		Listener: nicListener{p.nic}, Advertise: transport.MakeAddr("tcp", p.addr()), AllowPlaintext: true,
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			type result struct {
				c   net.Conn
				err error
			}
			done := make(chan result, 1)
			go func() { c, err := p.nic.DialTimeout(to.String(), 30*time.Second); done <- result{c, err} }()
			select {
			case r := <-done:
				return r.c, r.err
			case <-ctx.Done():
				go func() {
					if r := <-done; r.err == nil {
						r.c.Close()
					}
				}()
				return nil, ctx.Err()
			}
		},
	})
	if err != nil {
		return err
	}
	p.node, err = grapevine.Start(context.Background(), grapevine.Config{
		Cluster: strings.TrimSuffix("memberlist:"+p.conf.Label, ":"), Name: p.name, Meta: []byte(p.meta), Transport: t, Seeds: seeds,
		Logger: slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Setup: func(n *grapevine.Node) error {
			events, err := n.Subscribe(context.Background(), "memberlist", nil)
			if err != nil {
				return err
			}
			go func() {
				for e := range events {
					if b, err := e.Value(); err == nil {
						p.NotifyMsg(b)
					}
				}
			}()
			return n.Bootstrap() // like memberlist, it starts even if no seed admits it
		},
	})
	return err
}

func (p *proc) join(seeds ...*proc) {
	for _, s := range seeds {
		if _, err := p.list.Join([]string{s.addr()}); err != nil {
			fmt.Fprintf(p, "Join: %v", err)
		}
	}
}

// crash ends the process without notice.
func (p *proc) crash(silently bool) {
	if !p.stopped {
		p.stopped = true
		p.nic.unplug(silently)
		if p.node != nil {
			go p.node.Close()
		} else {
			go p.list.Shutdown()
		}
	}
}

// leave ends the process gracefully.
func (p *proc) leave(timeout time.Duration) (err error) {
	p.stopped = true
	if p.node != nil {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		err = p.node.Shutdown(ctx)
	} else {
		err = p.list.Leave(timeout)
		p.list.Shutdown()
	}
	p.nic.down.Store(true)
	return err
}

func (p *proc) setMeta(meta string) {
	withLock(&p.mu, func() { p.meta = meta })
	if p.node != nil {
		p.node.SetMeta([]byte(meta))
	} else {
		p.list.UpdateNode(2 * time.Second)
	}
}

// members returns the metadata of the members, by name.
func (p *proc) members() map[string]string {
	all := map[string]string{}
	if p.node != nil {
		for _, m := range p.node.Members() {
			all[m.Name] = string(m.Meta())
		}
		return all
	}
	for _, n := range p.list.Members() {
		all[n.Name] = string(n.Meta)
	}
	return all
}

func (p *proc) lists(name string) bool { _, ok := p.members()[name]; return ok }

func (p *proc) asNode() *ml.Node {
	return &ml.Node{Name: p.name, Addr: net.ParseIP(p.ip).To4(), Port: gossipPort}
}

func (p *proc) legacy() []string {
	if b, ok := p.list.(interface{ Legacy() []string }); ok {
		return b.Legacy()
	}
	return nil
}

type cast string

func (c cast) Invalidates(ml.Broadcast) bool { return false }
func (c cast) Message() []byte               { return []byte(c) }
func (c cast) Finished()                     {}
func (c cast) UniqueBroadcast()              {}

func (p *proc) broadcast(msg string) string {
	p.record(msg)
	if p.node != nil {
		p.node.Publish(context.Background(), "memberlist", []byte(msg), nil)
	} else {
		p.queue.QueueBroadcast(cast(msg))
	}
	return msg
}

func (p *proc) record(msg string) (isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.got[msg]; ok {
		return false
	}
	p.got[msg] = time.Now()
	return true
}

func (p *proc) gotAt(msg string) time.Time {
	return locked(&p.mu, func() time.Time { return p.got[msg] })
}

func (p *proc) has(msg string) bool { return !p.gotAt(msg).IsZero() }

func (p *proc) NodeMeta(int) []byte                { return locked(&p.mu, func() []byte { return []byte(p.meta) }) }
func (p *proc) LocalState(bool) []byte             { return nil }
func (p *proc) MergeRemoteState([]byte, bool)      {}
func (p *proc) GetBroadcasts(over, n int) [][]byte { return p.queue.GetBroadcasts(over, n) }

func (p *proc) NotifyMsg(b []byte) {
	msg := string(b)
	if msg[0] == '!' {
		time.Sleep(p.directTime)
		p.record(msg)
		return
	}
	if p.delivering.Add(1) > 1 {
		withLock(&p.mu, func() { p.violations = append(p.violations, p.name+": concurrent calls of NotifyMsg") })
	}
	defer p.delivering.Add(-1)
	p.noteArrival(msg)
	time.Sleep(p.handlingTime)
	if p.inbox == nil {
		p.handle(msg)
		return
	}
	select {
	case p.inbox <- msg:
	default:
	}
}

func (p *proc) work() {
	for {
		select {
		case msg := <-p.inbox:
			time.Sleep(p.workTime)
			p.handle(msg)
		case <-p.nic.done:
			return
		}
	}
}

// original undoes the change that reencodes makes.
func original(msg string) string {
	msg, _, _ = strings.Cut(msg, " via ")
	return msg
}

func (p *proc) handle(msg string) {
	if msg = original(msg); !p.record(msg) || msg[0] == '=' {
		return
	}
	if p.onNew != nil {
		p.onNew(msg)
	}
	switch p.rebroadcast {
	case rebroadcastsNow:
		p.queue.QueueBroadcast(cast(msg))
	case rebroadcastsLater:
		time.AfterFunc(5*time.Millisecond, func() { p.queue.QueueBroadcast(cast(msg)) })
	case reencodes:
		p.queue.QueueBroadcast(cast(msg + " via " + p.name))
	}
}

func (p *proc) NotifyJoin(n *ml.Node)   { p.event("join", n) }
func (p *proc) NotifyUpdate(n *ml.Node) { p.event("update", n) }
func (p *proc) NotifyLeave(n *ml.Node)  { p.event("leave", n) }

func (p *proc) event(what string, n *ml.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, isKnown := p.view[n.Name]; isKnown == (what == "join") {
		p.violations = append(p.violations, fmt.Sprintf("%s: %s of %s out of order", p.name, what, n.Name))
	}
	p.view[n.Name] = string(n.Meta)
	if what == "leave" {
		delete(p.view, n.Name)
	}
}

// Write keeps the log.
func (p *proc) Write(line []byte) (int, error) {
	if !bytes.HasPrefix(line, []byte("[DEBUG]")) && !p.nic.down.Load() {
		p.w.tracef("%s@%s: %s", p.name, p.ip, bytes.TrimSpace(line))
		withLock(&p.mu, func() { p.log.Write(line) })
	}
	return len(line), nil
}

func (p *proc) logged() string { return locked(&p.mu, p.log.String) }

// A veto is an AliveDelegate that refuses the members whose name or metadata begins with "x".
type veto struct{}

func (veto) NotifyAlive(n *ml.Node) error {
	if strings.HasPrefix(n.Name, "x") || bytes.HasPrefix(n.Meta, []byte("x")) {
		return errors.New("vetoed")
	}
	return nil
}
