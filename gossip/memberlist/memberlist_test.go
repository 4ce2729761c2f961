package memberlist_test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	armon "github.com/armon/go-metrics"
	"github.com/hashicorp/go-metrics"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// exportedNames returns the exported package-level names of a package.
func exportedNames(t *testing.T, path string) map[string]bool {
	// Package go/build would not find a module in a test that was built with -trimpath.
	out, err := exec.Command("go", "list", "-json=Dir,GoFiles", path).Output()
	if err != nil {
		t.Fatalf("go list %s: %v", path, err)
	}
	var pkg struct {
		Dir     string
		GoFiles []string
	}
	if err := json.Unmarshal(out, &pkg); err != nil {
		t.Fatal(err)
	}
	names := make(map[string]bool)
	for _, name := range pkg.GoFiles {
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(pkg.Dir, name), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for name := range f.Scope.Objects {
			names[name] = ast.IsExported(name)
		}
	}
	return names
}

func TestAPIIsComplete(t *testing.T) {
	ours := exportedNames(t, ".")
	for name, isExported := range exportedNames(t, "github.com/hashicorp/memberlist") {
		if isExported && !ours[name] {
			t.Errorf("%s is missing", name)
		}
	}
}

// loopback returns the configuration of a member on a free loopback port.
func loopback(name string) *memberlist.Config {
	conf := memberlist.DefaultLANConfig()
	conf.Name, conf.BindAddr, conf.BindPort, conf.LogOutput = name, "127.0.0.1", 0, io.Discard
	return conf
}

func TestModes(t *testing.T) {
	for _, tt := range []struct {
		name, env  string
		mode       memberlist.Mode
		wantBridge bool
	}{
		{name: "default", wantBridge: true},
		{name: "environment", env: "memberlist"},
		{name: "option", env: "memberlist", mode: memberlist.ModeBridge, wantBridge: true},
		{name: "name that Grapevine refuses\n"},
	} {
		t.Setenv("GRAPEVINE_MODE", tt.env)
		conf := loopback(tt.name)
		l, err := memberlist.CreateWithOptions(conf, &memberlist.Options{Mode: tt.mode})
		if err != nil {
			t.Fatal(err)
		}
		if (l.Grapevine() != nil) != tt.wantBridge || (len(l.Legacy()) == 0) != tt.wantBridge {
			t.Errorf("%s: Grapevine() = %p, and Legacy() = %q", tt.name, l.Grapevine(), l.Legacy())
		}
		if conf.BindPort != int(l.LocalNode().Port) || conf.Transport != nil {
			t.Errorf("%s: the Config has port %d and Transport %v, want %d and none", tt.name, conf.BindPort, conf.Transport, l.LocalNode().Port)
		}
		if err := errors.Join(l.Leave(0), l.Leave(0), l.Shutdown(), l.Shutdown()); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
	t.Setenv("GRAPEVINE_MODE", "off")
	if _, err := memberlist.Create(loopback("a")); err == nil || !strings.Contains(err.Error(), `GRAPEVINE_MODE is "off"`) {
		t.Errorf("Create with an unknown mode: %v", err)
	}
}

func TestFailedCreateReleasesEverything(t *testing.T) {
	dir := t.TempDir()
	opts := &memberlist.Options{Configure: func(c *grapevine.Config) { c.Dir = dir }}
	conf := loopback("a") // the first attempt stores its port here
	_, err := memberlist.CreateWithOptions(conf, &memberlist.Options{Configure: func(c *grapevine.Config) { c.Name = "b" }})
	if !errors.Is(err, gossip.ErrConfig) {
		t.Fatalf("Create with a second name: %v, want %v", err, gossip.ErrConfig)
	}
	conf.ProtocolVersion = 99
	if _, err := memberlist.CreateWithOptions(conf, opts); err == nil || !strings.Contains(err.Error(), "99") {
		t.Fatalf("Create with protocol version 99: %v", err)
	}
	conf.ProtocolVersion = memberlist.ProtocolVersionMax
	l, err := memberlist.CreateWithOptions(conf, opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Shutdown(); err != nil {
		t.Error(err)
	}
}

// onMessage is a Delegate that only receives messages.
type onMessage func([]byte)

func (f onMessage) NotifyMsg(data []byte)         { f(data) }
func (onMessage) NodeMeta(int) []byte             { return nil }
func (onMessage) GetBroadcasts(int, int) [][]byte { return nil }
func (onMessage) LocalState(bool) []byte          { return nil }
func (onMessage) MergeRemoteState([]byte, bool)   {}

// Traffic that arrives while the Grapevine node starts must not reach a delegate before the caller of Create has run on.
func TestNoDelegateRunsDuringStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memberlist.MockNetwork
		a, b := loopback("a"), loopback("b")
		a.Transport, b.Transport = network.NewTransport("a"), network.NewTransport("b")
		got := make(chan []byte, 2)
		b.Delegate = onMessage(func(data []byte) { got <- data })
		sender, err := memberlist.Create(a)
		if err != nil {
			t.Fatal(err)
		}
		defer sender.Shutdown()
		to := &memberlist.Node{Name: "b", Addr: net.IP{127, 0, 0, 1}, Port: 2}
		go sender.SendBestEffort(to, []byte("packet"))
		go sender.SendReliable(to, []byte("stream"))
		synctest.Wait()
		receiver, err := memberlist.Create(b)
		if err != nil {
			t.Fatal(err)
		}
		defer receiver.Shutdown()
		synctest.Wait()
		if len(got) > 0 {
			t.Errorf("the %s was delivered immediately", <-got)
		}
		time.Sleep(time.Second)
		if len(got) != 2 {
			t.Errorf("%d of 2 messages were delivered", len(got))
		}
	})
}

func TestShutdownFromDelegate(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		result := make(chan error, 1)
		c := formCluster(s, "bn", func(m *member) { m.rebroadcast = func(string) { result <- m.list.Shutdown() } })
		c.App(1).broadcast("stop")
		s.RunFor(time.Second)
		if len(result) == 0 {
			s.Fatal("Shutdown has not returned")
		}
		if err := <-result; err != nil {
			s.Error(err)
		}
	})
}

// Neither strangers at the port nor unreachable peers may keep a bridge from working or from stopping.
func TestShutdownIsNotHeldUp(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", nil)
		for _, text := range []string{"", "?", "g", "\x16\x03", "GET / HTTP/1.1\r\n", strings.Repeat("g", 100_000)} {
			conn, err := c.Host(1).DialContext(s.Context(), "tcp", address(0))
			if err != nil {
				s.Fatal(err)
			}
			defer conn.Close()
			_, _ = io.WriteString(conn, text) // the bridge may already have closed the connection
		}
		if _, err := c.App(2).list.Join([]string{address(0)}); err != nil {
			s.Error(err)
		}
		c.Partition(0)
		c.App(0).broadcast("unconfirmed")
		s.RunFor(300 * time.Millisecond)
		begin := s.Now()
		if err := c.App(0).list.Shutdown(); err != nil || s.Now()-begin > 3*time.Second {
			s.Errorf("Shutdown has returned %v after %v of virtual time, want nil within 3s", err, s.Now()-begin)
		}
	})
}

// serf cannot take an error from Leave, so the log must say that writes may be lost.
func TestLostWritesAreLogged(t *testing.T) {
	for _, tt := range []struct {
		leaves, isCutOff bool
		want             int
	}{{true, true, 1}, {false, true, 1}, {true, false, 0}} {
		simulate(t, 1, func(s *gossiptest.Sim) {
			c := formCluster(s, "bb", allowsPlaintext)
			m := c.App(0)
			if tt.isCutOff {
				c.Partition(0)
			}
			if err := m.list.Grapevine().Put(s.Context(), "order:7", nil, nil); err != nil {
				s.Fatal(err)
			}
			if tt.leaves {
				if err := m.list.Leave(time.Minute); err != nil {
					s.Errorf("%+v: Leave = %v, want nil", tt, err)
				}
			}
			if err := m.list.Shutdown(); err != nil {
				s.Errorf("%+v: Shutdown = %v, want nil", tt, err)
			}
			if got := strings.Count(m.logged(), "grapevine: the handover has failed: "); got != tt.want {
				s.Errorf("%+v: the loss is logged %d times, want %d:\n%s", tt, got, tt.want, m.logged())
			}
		})
	}
}

// The bridges still hold the keys of a native member that has gone.
func TestLostWritesOfFormerNativeMemberAreLogged(t *testing.T) {
	for _, tt := range []struct {
		isCutOff bool
		want     int
	}{{true, 1}, {false, 0}} {
		simulate(t, 1, func(s *gossiptest.Sim) {
			c := formCluster(s, "bbn", nil)
			if err := c.App(2).node.Put(s.Context(), "order:7", nil, nil); err != nil {
				s.Fatal(err)
			}
			c.Stop(2)
			c.settle(time.Minute)
			m := c.App(0)
			if tt.isCutOff {
				c.Partition(0)
			}
			if err := m.list.Shutdown(); err != nil {
				s.Errorf("%+v: Shutdown = %v, want nil", tt, err)
			}
			if got := strings.Count(m.logged(), "grapevine: the handover has failed: "); got != tt.want {
				s.Errorf("%+v: the loss is logged %d times, want %d:\n%s", tt, got, tt.want, m.logged())
			}
		})
	}
}

func TestGauge(t *testing.T) {
	sink, armonSink := metrics.NewInmemSink(time.Hour, time.Hour), armon.NewInmemSink(time.Hour, time.Hour)
	install := func(sink metrics.MetricSink, armonSink armon.MetricSink) {
		_, err := metrics.NewGlobal(&metrics.Config{FilterDefault: true, TimerGranularity: 1}, sink)
		_, armonErr := armon.NewGlobal(&armon.Config{FilterDefault: true, TimerGranularity: 1}, armonSink)
		if err := errors.Join(err, armonErr); err != nil {
			t.Fatal(err)
		}
	}
	defer install(new(metrics.BlackholeSink), new(armon.BlackholeSink))
	simulate(t, 1, func(s *gossiptest.Sim) {
		install(sink, armonSink)
		formCluster(s, "llb", nil)
		s.RunFor(time.Second)
		const name = "memberlist.grapevine.legacy"
		if got, armonGot := sink.Data()[0].Gauges[name].Value, armonSink.Data()[0].Gauges[name].Value; got != 2 || armonGot != 2 {
			s.Errorf("%s = %v and %v, want 2", name, got, armonGot)
		}
	})
}
