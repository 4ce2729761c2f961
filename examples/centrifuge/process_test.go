//go:build unix

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/centrifugal/centrifuge"
)

// TestMain lets the test binary act as a server: as the real program, or as the same chat on centrifuge's Redis engine.
func TestMain(m *testing.M) {
	switch os.Getenv("CHAT_ENGINE") {
	case "grapevine":
		main()
	case "redis":
		if err := runOnRedis(os.Args[1]); err != nil {
			log.Fatal(err)
		}
	default:
		m.Run()
	}
}

func runOnRedis(address string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cf, err := newChat()
	if err != nil {
		return err
	}
	shard, err := centrifuge.NewRedisShard(cf, centrifuge.RedisShardConfig{Address: address})
	if err != nil {
		return err
	}
	shards := []*centrifuge.RedisShard{shard}
	broker, err := centrifuge.NewRedisBroker(cf, centrifuge.RedisBrokerConfig{Shards: shards})
	if err != nil {
		return err
	}
	manager, err := centrifuge.NewRedisPresenceManager(cf, centrifuge.RedisPresenceManagerConfig{Shards: shards})
	if err != nil {
		return err
	}
	cf.SetBroker(broker)
	cf.SetPresenceManager(manager)
	if err := cf.Run(); err != nil {
		return err
	}

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go http.Serve(listener, routes(cf))
	fmt.Printf("http://%s gossips on nothing\n", listener.Addr())
	<-ctx.Done()
	return errors.Join(listener.Close(), cf.Shutdown(context.Background()))
}

// A process is a server in a process of its own.
type process struct {
	cmd          *exec.Cmd
	http, gossip string // its addresses
}

// startProcess returns once a server with the given engine accepts clients.
func startProcess(t *testing.T, engine string, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.CommandContext(t.Context(), os.Args[0], args...)}
	p.cmd.Env = append(os.Environ(), "CHAT_ENGINE="+engine)
	p.cmd.Stderr = os.Stderr
	out, err := p.cmd.StdoutPipe()
	check(t, err)
	check(t, p.cmd.Start())
	t.Cleanup(func() { p.cmd.Wait() })

	lines := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(out).ReadString('\n')
		lines <- line
	}()
	_, err = fmt.Sscanf(receive(t, lines), "http://%s gossips on %s", &p.http, &p.gossip)
	check(t, err)
	return p
}

func startOnGrapevine(t *testing.T, listen string, seeds ...string) *process {
	t.Helper()
	return startProcess(t, "grapevine", append([]string{"-http=127.0.0.1:0", "-listen=" + listen}, seeds...)...)
}

// end sends a signal and waits for the process to exit, which it must do without an error unless it was killed.
func (p *process) end(t *testing.T, sig syscall.Signal) {
	t.Helper()
	check(t, p.cmd.Process.Signal(sig))
	exited := make(chan error, 1)
	go func() { exited <- p.cmd.Wait() }()
	if err := receive(t, exited); err != nil && sig != syscall.SIGKILL {
		t.Errorf("after the signal %q: %v", sig, err)
	}
}

// A kill rarely falls between an acknowledgment and the message's arrival at a peer, so this test freezes the peer instead.
// To the other server, that looks like a partition.
func TestFrozenPeer(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the detection of a failure")
	}
	first := startOnGrapevine(t, "127.0.0.1:0")
	second := startOnGrapevine(t, "127.0.0.1:0", first.gossip)
	bob := enter(t, first.http, "bob", "lobby")
	ann := enter(t, second.http, "ann", "lobby")
	ann.say(t, "with a peer")
	bob.hear(t, "ann: with a peer")
	lists := func(n int) func() bool {
		return func() bool {
			got, err := ann.Presence(t.Context())
			return err == nil && len(got.Clients) == n
		}
	}

	check(t, first.cmd.Process.Signal(syscall.SIGSTOP))
	_, err := syscall.Wait4(first.cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := ann.Publish(ctx, encode("unconfirmed")); err == nil {
		t.Error("the server acknowledged a message that no peer has")
	}

	eventually(t, "the frozen server's client has left", lists(1))
	ann.say(t, "alone")

	check(t, first.cmd.Process.Signal(syscall.SIGCONT))
	bob.hear(t, "ann: unconfirmed")
	bob.hear(t, "ann: alone")
	eventually(t, "the client has returned", lists(2))
}
