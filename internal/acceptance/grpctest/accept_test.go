package grpctest

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A starvedListener fails from the time "from" to the time "until", like the listener of a process that has no file
// descriptors left. It never accepts a connection.
type starvedListener struct {
	from, until time.Time
	closed      chan struct{}
	once        sync.Once
}

func newStarvedListener(d time.Duration) *starvedListener {
	from := time.Now().Add(time.Second)
	return &starvedListener{from: from, until: from.Add(d), closed: make(chan struct{})}
}

func (l *starvedListener) Accept() (net.Conn, error) {
	time.Sleep(time.Until(l.from))
	if time.Now().Before(l.until) {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
	}
	<-l.closed
	return nil, net.ErrClosed
}

func (l *starvedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *starvedListener) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7946}
}

// TestFailingListenerIsReported checks that a transport reports a listener that cannot accept connections every ten seconds,
// and that a node logs the reports as repeats of one warning, and not as refusals.
func TestFailingListenerIsReported(t *testing.T) {
	for name, listen := range map[string]func(net.Listener) (transport.Refuser, error){
		"streamtransport": func(l net.Listener) (transport.Refuser, error) {
			return streamtransport.Listen("", &streamtransport.Options{Listener: l})
		},
		"grpctransport": func(l net.Listener) (transport.Refuser, error) {
			return grpctransport.Listen("", &grpctransport.Options{Listener: l})
		},
	} {
		t.Run(name+"/OnRefused", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tr, err := listen(newStarvedListener(58 * time.Second))
				nodetest.Must(t, err)
				defer tr.Close()
				var reports atomic.Int64
				tr.OnRefused(func(transport.Addr, error) { reports.Add(1) })
				time.Sleep(5 * time.Minute)
				if got := reports.Load(); got != 6 {
					t.Errorf("%d reports for 58 s of failures, want 6", got)
				}
			})
		})
		t.Run(name+"/log", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tr, err := listen(newStarvedListener(10 * time.Minute))
				nodetest.Must(t, err)
				p := nodetest.Launch(t, gossip.Config{ClusterID: "test", NodeID: 1, Seed: 1, Transport: tr})
				time.Sleep(10 * time.Minute)
				got := p.Log.Records("cannot accept connections", slog.LevelWarn)
				if len(got) != 0 {
					if err, _ := got[0].Attrs["err"].Any().(error); !errors.Is(err, syscall.EMFILE) {
						t.Errorf("the warning has the error %v, want EMFILE", err)
					}
				}
				if len(got) != 6 || p.Log.Count("link refused") != 0 {
					t.Errorf("%d warnings in ten minutes, want 6, and no refusal:\n%s", len(got), p.Log)
				}
			})
		})
	}
}
