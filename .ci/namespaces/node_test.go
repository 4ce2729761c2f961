package hosts

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// runNode is the main function of a node process. The test controls it with HTTP requests over a Unix socket.
func runNode(args []string) error {
	flags := flag.NewFlagSet("node", flag.ExitOnError)
	id := flags.Uint64("id", 0, "node ID")
	listen := flags.String("listen", "", "listen address")
	seed := flags.String("seed", "", "seed, in the syntax of resolver.Parse")
	names := flags.String("dns", "", "address of the DNS server (default: the host's DNS servers)")
	advertise := flags.String("advertise", "", "address that peers dial (default: the listen address)")
	streams := flags.Bool("streams", false, "use streamtransport in place of grpctransport")
	control := flags.String("control", "", "path of the unix socket")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *names != "" {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, *names)
		}}
	}
	var public transport.Addr
	if *advertise != "" {
		public = transport.MakeAddr("tcp", *advertise)
	}
	var tr transport.Transport
	var err error
	if *streams {
		tr, err = streamtransport.Listen(*listen, &streamtransport.Options{Advertise: public, AllowPlaintext: true})
	} else {
		tr, err = grpctransport.Listen(*listen, &grpctransport.Options{Advertise: public, AllowPlaintext: true})
	}
	if err != nil {
		return err
	}
	seeds, err := resolver.Parse(*seed)
	if err != nil {
		return err
	}
	g, err := gossip.New(gossip.Config{
		ClusterID: "hosts", NodeID: gossip.NodeID(*id), Transport: tr, Resolvers: []resolver.Resolver{seeds},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	stop := g.Start(ctx)
	l, err := net.Listen("unix", *control)
	if err != nil {
		return err
	}
	go http.Serve(l, handler(g))
	select {
	case <-ctx.Done():
	case <-g.Done():
	}
	return stop()
}

// handler serves the control requests that the test sends to a node.
func handler(g *gossip.Gossip) http.Handler {
	mux := http.NewServeMux()
	reply := func(w http.ResponseWriter, err error) {
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
	mux.HandleFunc("/write", func(w http.ResponseWriter, r *http.Request) {
		reply(w, g.AddInfo(r.FormValue("key"), []byte(r.FormValue("value")), 0))
	})
	mux.HandleFunc("/fill", func(w http.ResponseWriter, r *http.Request) {
		n, err := strconv.Atoi(r.FormValue("infos"))
		value := make([]byte, 100)
		for i := 0; i < n && err == nil; i++ {
			for k := range value {
				value[k] = byte(rand.Uint32())
			}
			key := fmt.Sprint("fill:", i)
			for err = g.AddInfo(key, value, 0); errors.Is(err, gossip.ErrLimit); err = g.AddInfo(key, value, 0) {
				time.Sleep(10 * time.Millisecond) // let the node drain its command queue
			}
		}
		reply(w, err)
	})
	mux.HandleFunc("/sum", func(w http.ResponseWriter, r *http.Request) {
		n, sum := 0, [32]byte{}
		for key, info := range g.Infos(r.FormValue("prefix")) {
			one := sha256.Sum256(fmt.Appendf(nil, "%s=%s", key, info.Value))
			for i := range sum { // XOR makes the checksum independent of iteration order
				sum[i] ^= one[i]
			}
			n++
		}
		fmt.Fprintf(w, "%d %x", n, sum[:8])
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, r *http.Request) {
		for key := range g.Infos(r.FormValue("prefix")) {
			fmt.Fprintln(w, key)
		}
	})
	mux.HandleFunc("/waitready", func(w http.ResponseWriter, r *http.Request) { reply(w, g.WaitReady(r.Context())) })
	return mux
}

// runDNS is the main function of the DNS server process. The test sets the addresses of seedName with HTTP requests
// over a Unix socket.
func runDNS(args []string) error {
	flags := flag.NewFlagSet("names", flag.ExitOnError)
	listen := flags.String("listen", "", "listen address")
	silent := flags.String("silent", "", "unresponsive address to return first for the names used by TestSilent")
	control := flags.String("control", "", "path of the unix socket")
	if err := flags.Parse(args); err != nil {
		return err
	}
	s, err := dnstest.Listen(*listen)
	if err != nil {
		return err
	}
	if *silent != "" {
		if err := serveSilent(s, *silent); err != nil {
			return err
		}
	}
	l, err := net.Listen("unix", *control)
	if err != nil {
		return err
	}
	return http.Serve(l, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_ = r.ParseForm()
		s.Set(seedName, r.Form["ip"]...)
	}))
}

// seedName is the DNS name through which the nodes find each other.
const seedName = "gossip.test"

// timeout limits the wait for events that should happen promptly.
const timeout = 30 * time.Second
