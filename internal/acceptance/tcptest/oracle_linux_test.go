package tcptest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// A probe runs a scenario on some network and records the outcome of each call.
type probe struct {
	listen func() (net.Listener, error)
	dial   func(network, address string) (net.Conn, error)

	timeout time.Duration // limits the I/O of a scenario on real sockets; zero means no limit

	l    net.Listener
	a, b tcpConn // a has dialed l, and b is the accepted end
	log  strings.Builder
}

type tcpConn interface {
	net.Conn
	CloseRead() error
	CloseWrite() error
	SetLinger(int) error
}

func (p *probe) say(what string, v any, err error) {
	kind := fmt.Sprint(err)
	for _, e := range []error{syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed, os.ErrDeadlineExceeded} {
		if op, ok := errors.AsType[*net.OpError](err); ok && errors.Is(err, e) {
			kind = fmt.Sprint(op.Op, " ", op.Net, ": ", e, ", timeout ", op.Timeout())
		}
	}
	fmt.Fprintf(&p.log, "%s: %v, %s\n", what, v, kind)
}

func (p *probe) write(c net.Conn, text string) {
	n, err := io.WriteString(c, text)
	p.say("write", n, err)
}

func (p *probe) read(c net.Conn, size int) {
	b := make([]byte, size)
	n, err := io.ReadFull(c, b)
	p.say("read", string(b[:n]), err)
}

func (p *probe) readAll(c net.Conn) {
	b, err := io.ReadAll(c)
	p.say("read all", string(b), err)
}

// Each scenario waits for the effect of one step before it takes the next, so its log does not depend on timing.
var scenarios = map[string]func(p *probe){
	"addresses": func(p *probe) {
		for _, a := range []net.Addr{p.l.Addr(), p.a.LocalAddr(), p.a.RemoteAddr(), p.b.LocalAddr(), p.b.RemoteAddr()} {
			tcp, ok := a.(*net.TCPAddr)
			p.say(a.Network(), ok && tcp.IP.To4() != nil && tcp.Port != 0, nil)
		}
		p.say("dialer", p.a.LocalAddr().String() == p.b.RemoteAddr().String(), nil)
		p.say("server", p.a.RemoteAddr().String() == p.b.LocalAddr().String(), nil)
	},
	"closed port": func(p *probe) {
		p.l.Close()
		_, err := p.dial("tcp", p.l.Addr().String())
		p.say("dial", nil, err)
		p.write(p.a, "ok")
		p.read(p.b, 2)
	},
	"half-close": func(p *probe) {
		p.write(p.a, "request")
		p.say("CloseWrite", nil, p.a.CloseWrite())
		p.write(p.a, "more")
		p.readAll(p.b)
		p.write(p.b, "reply")
		p.say("CloseWrite", nil, p.b.CloseWrite())
		p.readAll(p.a)
	},
	"CloseRead": func(p *probe) {
		p.say("CloseRead", nil, p.a.CloseRead())
		p.readAll(p.a)
		p.write(p.a, "ok")
		p.read(p.b, 2)
	},
	"close with unread data": func(p *probe) {
		p.write(p.a, "unread")
		p.read(p.b, 1)
		time.Sleep(10 * time.Millisecond) // lets the rest of a split write arrive
		p.b.Close()
		p.read(p.a, 1)
		p.read(p.a, 1)
		p.write(p.a, "x")
	},
	"no linger": func(p *probe) {
		p.say("SetLinger", nil, p.b.SetLinger(0))
		p.b.Close()
		p.read(p.a, 1)
	},
	"write to a closed peer": func(p *probe) {
		p.write(p.b, "bye")
		p.b.Close()
		p.readAll(p.a)
		p.write(p.a, "lost")
		_, err := io.Copy(struct{ io.Writer }{p.a}, zeros{})
		p.say("later write", nil, err)
		p.read(p.a, 1)
	},
	"local close": func(p *probe) {
		p.a.Close()
		p.read(p.a, 1)
		p.write(p.a, "x")
		p.say("CloseWrite", nil, p.a.CloseWrite())
		p.say("Close", nil, p.a.Close())
	},
	"deadlines": func(p *probe) {
		p.a.SetDeadline(time.Now().Add(time.Millisecond))
		p.read(p.a, 1)
		p.l.(interface{ SetDeadline(time.Time) error }).SetDeadline(time.Now().Add(time.Millisecond))
		_, err := p.l.Accept()
		p.say("accept", nil, err)
	},
	"bulk": func(p *probe) {
		want := strings.Repeat("0123456789abcdefg", 40_000)
		go func() {
			v := net.Buffers{[]byte(want[:5]), []byte(want[5:])}
			v.WriteTo(p.a)
			p.a.CloseWrite()
		}()
		go func() {
			io.Copy(p.b, p.b)
			p.b.CloseWrite()
		}()
		got, err := io.ReadAll(p.a)
		p.say("echo", string(got) == want, err)
	},
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

func (p *probe) run(scenario func(*probe)) (log string, err error) {
	if p.l, err = p.listen(); err != nil {
		return "", err
	}
	defer p.l.Close()
	a, err := p.dial("tcp", p.l.Addr().String())
	if err != nil {
		return "", err
	}
	defer a.Close()
	b, err := p.l.Accept()
	if err != nil {
		return "", err
	}
	defer b.Close()
	if p.timeout > 0 {
		a.SetDeadline(time.Now().Add(p.timeout))
		b.SetDeadline(time.Now().Add(p.timeout))
	}
	p.a, p.b = a.(tcpConn), b.(tcpConn)
	scenario(p)
	return p.log.String(), nil
}

func TestLikeLoopback(t *testing.T) {
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) {
			kernel := probe{
				listen:  func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") },
				dial:    net.Dial,
				timeout: time.Minute,
			}
			want, err := kernel.run(scenario)
			if err != nil {
				t.Fatal(err)
			}
			check := func(s *gossiptest.Sim, p *probe) {
				if got, err := p.run(scenario); got != want || err != nil {
					s.Errorf("simulated: %v\n%s\nLinux:\n%s", err, got, want)
				}
			}
			gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
				c := newHosts(s, 2)
				s.StrictTCP()
				check(s, &probe{
					listen: func() (net.Listener, error) { return c.Host(0).ListenPort(80), nil },
					dial:   func(network, a string) (net.Conn, error) { return c.Host(1).DialContext(s.Context(), network, a) },
				})
			})
			if !seeded.Enabled() {
				return
			}
			gossiptest.Run(t, func(s *gossiptest.Sim) {
				c := newHosts(s, 2)
				check(s, &probe{
					listen: func() (l net.Listener, err error) {
						c.Ask(0, func(idle) (any, error) { l, err = net.Listen("tcp", "10.0.0.0:0"); return nil, nil })
						return l, err
					},
					dial: func(network, a string) (conn net.Conn, err error) {
						c.Ask(1, func(idle) (any, error) { conn, err = net.Dial(network, a); return nil, nil })
						return conn, err
					},
				})
			})
		})
	}
}
