package raft_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// cluster is a group of raft servers on a simulated network.
type cluster = *gossiptest.Cluster[*server]

// server is the application that runs on each simulated host.
type server struct {
	*raft.Raft
	register *register
	network  *raft.NetworkTransport
}

// Run blocks until the host crashes or the test ends, and then shuts raft down.
func (s *server) Run(ctx context.Context) error {
	<-ctx.Done()
	defer s.network.Close() // Raft does not close the transport if it has already shut itself down.
	return s.Shutdown().Error()
}

// stream implements raft.StreamLayer on the simulated connections of a host.
type stream struct {
	net.Listener
	host *gossiptest.Host
}

func (s stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.host.DialContext(ctx, "tcp", string(to))
}

// disk holds a server's state that survives a crash.
type disk struct {
	*raft.InmemStore
	*raft.InmemSnapshotStore
}

// newCluster starts n servers, all of which are voters.
func newCluster(s *gossiptest.Sim, n int) cluster {
	disks := make([]disk, n)
	var all raft.Configuration
	for i := range disks {
		disks[i] = disk{raft.NewInmemStore(), raft.NewInmemSnapshotStore()}
		all.Servers = append(all.Servers, raft.Server{ID: id(i), Address: raft.ServerAddress(id(i))})
	}
	return gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *server {
		config, d := raft.DefaultConfig(), disks[h.Index()]
		config.LocalID, config.LogOutput = id(h.Index()), io.Discard
		network := raft.NewNetworkTransport(stream{h.Listen(), h}, 3, time.Second, io.Discard)
		if h.Run() == 1 {
			if err := raft.BootstrapCluster(config, d, d, d, network, all); err != nil {
				s.Fatal(err)
			}
		}
		value := &register{}
		r, err := raft.NewRaft(config, value, d, d, d, network)
		if err != nil {
			s.Fatal(err)
		}
		return &server{r, value, network}
	})
}

// id returns the ID of server i, which is also its address.
func id(i int) raft.ServerID { return raft.ServerID(fmt.Sprint("n", i)) }

// leader returns the index of the current leader, or 0 if there is no leader.
func leader(c cluster) int {
	for i := range c.Len() {
		if c.Up(i) && c.App(i).State() == raft.Leader {
			return i
		}
	}
	return 0
}
