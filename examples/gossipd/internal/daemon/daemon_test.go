package daemon

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/transport"
)

// TestListenAPI checks that the daemon replaces a stale socket file, but not a socket in use or another kind of
// file.
func TestListenAPI(t *testing.T) {
	path := filepath.Join(testenv.SocketDir(t), "api")
	abandon(t, path)
	listenAPI := func(address string, listen listenFunc) (net.Listener, error) {
		return new(Daemon).controlEndpoint(address).listen(listen)
	}
	l, err := listenAPI("unix:"+path, transport.Listen)
	if err != nil {
		t.Fatalf("listenAPI of an abandoned socket = %v, want nil", err)
	}
	defer l.Close()
	if second, err := listenAPI("unix:"+path, transport.Listen); err == nil {
		second.Close()
		t.Error("listenAPI of a socket in use = nil, want an error")
	}
	if _, err := listenAPI("unix:"+filepath.Dir(path), tryListen); !strings.Contains(errorText(err), "is not a socket: check --api") {
		t.Errorf("listenAPI of a directory = %v, want an error that says so", err)
	}
}

// abandon leaves a stale socket file at path, as a crashed process would.
func abandon(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	l.Close()
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// TestLastAddress changes the machine's addresses between runs. The node may fall back to its previous address only
// if the machine still has it.
func TestLastAddress(t *testing.T) {
	network := func(addresses ...string) (all []net.Addr) {
		for _, a := range addresses {
			all = append(all, &net.IPNet{IP: net.ParseIP(a), Mask: net.CIDRMask(24, 32)})
		}
		return all
	}
	const public, vpn = "203.0.113.5", "10.8.0.2"
	listening := &net.TCPAddr{IP: net.IPv6unspecified, Port: 7946}
	for _, c := range []struct {
		name, listen, advertise, chosen string
		now                             []net.Addr
		want                            string // empty if there is no fallback
	}{
		{name: "VPN", listen: ":7946", chosen: public, now: network(vpn, public), want: public + ":7946"},
		{name: "moved", listen: ":7946", chosen: public, now: network(vpn, "203.0.113.6")},
		{name: "no network", listen: ":7946", chosen: "127.0.0.1", now: network("127.0.0.1", public, vpn)},
		{name: "--listen", listen: public + ":7946", chosen: public, now: network(vpn, public)},
		{name: "--advertise", listen: ":7946", advertise: public + ":1", chosen: public, now: network(vpn, public)},
	} {
		s := Daemon{Listen: c.listen, Advertise: c.advertise, Store: t.TempDir()}
		s.recordAddress(transport.MakeAddr("tcp", c.chosen+":7946"), network(c.chosen), slog.New(slog.DiscardHandler))
		if last, ok := s.lastAddress(listening, c.now); last.String() != c.want || ok != (c.want != "") {
			t.Errorf("%s: the last address is %q, %t, want %q", c.name, last, ok, c.want)
		}
	}
}

// TestFrozenChosenAddress reads the file that each release has written to its store.
func TestFrozenChosenAddress(t *testing.T) {
	dirs, err := filepath.Glob("../../testdata/backups/release*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("found no frozen files: %v", err)
	}
	locals := []net.Addr{
		&net.IPNet{IP: net.IPv4(10, 8, 0, 2), Mask: net.CIDRMask(24, 32)},
		&net.IPNet{IP: net.IPv4(192, 0, 2, 7), Mask: net.CIDRMask(24, 32)},
	}
	for _, dir := range dirs {
		d := Daemon{Listen: ":7946", Store: dir}
		if last, ok := d.lastAddress(&net.TCPAddr{Port: 7946}, locals); !ok || last.String() != "192.0.2.7:7946" {
			t.Errorf("%s: the last address is %q, %t, want 192.0.2.7:7946", dir, last, ok)
		}
	}
}

// TestIsWorthKeeping checks which of its previous choices a node prefers to a new address.
func TestIsWorthKeeping(t *testing.T) {
	for _, c := range []struct {
		last, other string
		want        bool
	}{
		{last: "203.0.113.5", other: "10.114.0.2", want: true},
		{last: "10.19.0.5", other: "10.114.0.2"},
		{last: "10.0.2.15", other: "192.168.56.11"},
		{last: "192.0.0.1", other: "2001:db8::5"},
		{last: "2001:db8::9", other: "2001:db8::5", want: true},
		{last: "2001:db8::9", other: "192.0.0.1", want: true},
		{last: "2001:db8::9", other: "10.0.0.5"},
	} {
		other := netip.MustParseAddr(c.other)
		locals := []net.Addr{&net.IPNet{IP: other.AsSlice(), Mask: net.CIDRMask(24, other.BitLen())}}
		if got := isWorthKeeping(transport.MakeAddr("tcp", net.JoinHostPort(c.last, "7946")), locals); got != c.want {
			t.Errorf("isWorthKeeping(%s, %s) = %t, want %t", c.last, c.other, got, c.want)
		}
	}
}

// TestAddressWarnings checks the warning about an address that is a guess.
func TestAddressWarnings(t *testing.T) {
	for _, c := range []struct {
		addr  string
		doubt error
		want  string
	}{
		{addr: "10.0.0.5:7946"},
		{addr: "10.0.2.15:7946", doubt: errors.New("NAT"), want: `set --advertise" addr=10.0.2.15:7946 err=NAT`},
	} {
		s, log := Daemon{Listen: ":7946"}, new(strings.Builder)
		addr, logger := transport.MakeAddr("tcp", c.addr), slog.New(slog.NewTextHandler(log, nil))
		s.warnAboutAddress(addr, c.doubt, logger)
		if !strings.Contains(log.String(), c.want) || c.want == "" && log.Len() > 0 {
			t.Errorf("%+v: the log is %q", c, log)
		}
	}
}

// TestLoopbackWarning checks that advertising a loopback address logs a warning, unless the settings ask for it.
func TestLoopbackWarning(t *testing.T) {
	for _, c := range []struct {
		listen, advertise, chosen string
		warns                     bool
	}{
		{listen: "web5:7946", chosen: "127.0.1.1:7946", warns: true}, // /etc/hosts maps the host name to loopback
		{listen: ":7946", chosen: "127.0.0.1:7946", warns: true},
		{listen: "localhost:7946", chosen: "127.0.0.1:7946"},
		{listen: "127.0.0.1:7946", chosen: "127.0.0.1:7946"},
		{listen: ":7946", advertise: "127.0.0.1:7946", chosen: "127.0.0.1:7946"},
		{listen: "web5:7946", chosen: "10.0.0.5:7946"},
	} {
		s, log := Daemon{Listen: c.listen, Advertise: c.advertise}, new(strings.Builder)
		s.warnAboutAddress(transport.MakeAddr("tcp", c.chosen), nil, slog.New(slog.NewTextHandler(log, nil)))
		if strings.Contains(log.String(), "other machines cannot reach") != c.warns {
			t.Errorf("%+v: the log is %q", c, log)
		}
	}
}

// TestLogWriterCountsDroppedLines overflows the queue while nothing reads the log. Every line must either be
// written later or be counted as dropped.
func TestLogWriterCountsDroppedLines(t *testing.T) {
	r, w := io.Pipe()
	l := NewLogWriter(w)
	log := slog.New(slog.NewTextHandler(l, nil))
	l.reportDropped(log)
	const all = 3 * maxQueuedLines
	for range all {
		log.Info("news")
	}
	read, dropped := 0, 0
	for lines := bufio.NewScanner(r); dropped == 0 && lines.Scan(); {
		if _, n, ok := strings.Cut(lines.Text(), "not read in time\" lines="); ok {
			fmt.Sscan(n, &dropped)
			continue
		}
		read++
	}
	if read < maxQueuedLines || read+dropped != all {
		t.Errorf("of %d lines, %d are read and %d counted as dropped", all, read, dropped)
	}
	log.Info("last")
	go l.Close()
	if line, err := bufio.NewReader(r).ReadString('\n'); !strings.Contains(line, "last") {
		t.Errorf("after that, the log has %q, %v, want its last line", line, err)
	}
}

// brokenPipe fails its first writes, like a pipe without a reader, and records the later ones.
type brokenPipe struct {
	strings.Builder
	fails int
}

func (p *brokenPipe) Write(line []byte) (int, error) {
	p.fails--
	if p.fails >= 0 {
		return 0, syscall.EPIPE
	}
	return p.Builder.Write(line)
}

// TestLogWriterCountsFailedLines checks that lines lost while the log's reader restarts are counted as dropped.
func TestLogWriterCountsFailedLines(t *testing.T) {
	pipe := &brokenPipe{fails: 2}
	l := NewLogWriter(pipe)
	log := slog.New(slog.NewTextHandler(l, nil))
	l.reportDropped(log)
	for i := range 3 {
		log.Info(fmt.Sprint("line ", i))
	}
	l.Close()
	if text := pipe.String(); !strings.Contains(text, "line 2") || !strings.Contains(text, "in time\" lines=2\n") {
		t.Errorf("of three lines, two cannot be written, and the log has %q", text)
	}
}
