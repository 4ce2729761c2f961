package persisttest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// childNodeEnv names the environment variable that makes this test binary run as a node. Its value holds the node
// ID, the Store directory, the clock offset and the seed addresses, separated by spaces.
const childNodeEnv = "GRAPEVINE_KEEPER"

// TestKeptInfosSurviveAllProcesses stops all five processes of a cluster and restarts them. Every entry must be
// restored with its timestamp. GRAPEVINE_KEPT sets the number of entries.
func TestKeptInfosSurviveAllProcesses(t *testing.T) {
	shortrun.Skip(t, "starts and kills real processes")
	if args := os.Getenv(childNodeEnv); args != "" {
		runChildNode(t, strings.Fields(args))
		return
	}
	const nodes = 5
	infos := 2000
	if text := os.Getenv("GRAPEVINE_KEPT"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		infos = n
	}
	dir, before := t.TempDir(), ""
	for round := range 2 {
		begin := time.Now()
		var all []*childNode
		var addrs []string
		for i := range nodes {
			k := startChildNode(t, i+1, filepath.Join(dir, strconv.Itoa(i+1)), 0, addrs)
			addrs = append(addrs, k.line(t))
			all = append(all, k)
		}
		if round == 0 {
			all[0].ask(t, "write", infos)
		}
		for i, k := range all {
			sum := k.ask(t, "sum", infos)
			if before == "" {
				before = sum
			}
			if sum != before {
				t.Errorf("round %d: node %d holds %s, want %s", round+1, i+1, sum, before)
			}
		}
		t.Logf("all nodes hold %s after %v", before, time.Since(begin).Round(time.Millisecond))
		for _, k := range all {
			if err := errors.Join(k.in.Close(), k.cmd.Wait()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// childNode is a child process that runs a node and takes commands on its standard input.
type childNode struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startChildNode(t *testing.T, id int, dir string, ahead time.Duration, seeds []string) *childNode {
	t.Helper()
	// The timeout kills a child that hangs, which ends a read of its output.
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	k := &childNode{cmd: exec.CommandContext(ctx, os.Args[0], "-test.run=^TestKeptInfosSurviveAllProcesses$")}
	k.cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %s %v %s", childNodeEnv, id, dir, ahead, strings.Join(seeds, " ")))
	k.cmd.Stderr = os.Stderr
	in, err := k.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := k.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := k.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	k.in, k.out = in, bufio.NewReader(out)
	return k
}

// ask sends a command to the child process and returns its response.
func (k *childNode) ask(t *testing.T, words ...any) string {
	t.Helper()
	if _, err := fmt.Fprintln(k.in, words...); err != nil {
		t.Fatal(err)
	}
	return k.line(t)
}

func (k *childNode) line(t *testing.T) string {
	t.Helper()
	text, err := k.out.ReadString('\n')
	if err != nil {
		t.Fatalf("a child process exited: %v", err)
	}
	return strings.TrimSpace(text)
}

// runChildNode is the main function of a child process. It runs a node and executes one command per line until
// standard input is closed.
func runChildNode(t *testing.T, args []string) {
	id, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	store, err := filestore.Open(args[1])
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	var seeds []transport.Addr
	ahead, err := time.ParseDuration(args[2])
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range args[3:] {
		seeds = append(seeds, transport.MakeAddr("tcp", text))
	}
	g := nodetest.New(t, gossip.Config{
		ClusterID: "keepers", NodeID: gossip.NodeID(id), Transport: tr, Store: store,
		KeepInfos: []string{"kept:", gossip.KeyBarredPrefix + ":"}, Clock: nodetest.NewWallClock(ahead),
		Resolvers: []resolver.Resolver{resolver.Static(append(seeds, tr.Addr())...)},
	})
	stop := g.Start(t.Context())
	fmt.Println(tr.Addr())
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		answer, err := runCommand(t.Context(), g, strings.Fields(in.Text()))
		if err != nil {
			t.Fatalf("%s: %v", in.Text(), err)
		}
		fmt.Println(answer)
	}
	// A node that has only just restarted has yet to offer its entries to its peers. The parent checks what the stores hold.
	if err := stop(); err != nil && !strings.Contains(err.Error(), "it had yet to offer some entries of its store") {
		t.Fatal(err)
	}
}

// runCommand executes one command from the parent process and returns the response.
func runCommand(ctx context.Context, g *gossip.Gossip, words []string) (answer string, err error) {
	number := func() (n int) {
		n, err = strconv.Atoi(words[1])
		return n
	}
	switch words[0] {
	case "write":
		n := number()
		return "written", errors.Join(err, g.AddInfos(ctx, func(yield func(string, gossip.Info) bool) {
			for i := range n {
				yield(fmt.Sprint("kept:", i), gossip.Info{
					Value: fmt.Append(nil, "value ", i, strings.Repeat(".", 200)), TTL: time.Hour,
				})
			}
		}))
	case "sum":
		n := number()
		if err := g.Sync(ctx); err != nil { // pending writes have no final timestamp yet
			return "", err
		}
		for nodetest.CountInfos(g, "kept:") < n {
			time.Sleep(10 * time.Millisecond)
		}
		h := fnv.New64a()
		for key, info := range g.Infos("kept:") {
			fmt.Fprintf(h, "%q %q %d\n", key, info.Value, info.Stamp.UnixNano())
		}
		return fmt.Sprintf("%d infos, %016x", n, h.Sum64()), err
	case "get":
		value, err := g.GetInfo(words[1])
		if errors.Is(err, gossip.ErrNotFound) {
			return "nothing", nil
		}
		return string(value), err
	case "put":
		return "put", g.AddInfo(words[1], []byte(words[2]), 0)
	case "delete":
		return "deleted", g.Delete(context.Background(), words[1], nodetest.NoWait)
	case "store":
		return "stored", g.WaitStored(ctx)
	case "bar":
		id := number()
		return "barred", errors.Join(err, g.Bar(gossip.NodeID(id), "sold"))
	}
	return "", errors.New("unknown")
}
