package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
)

// joinFailures lists the reasons for which a join fails, with their names in the API. The first that matches applies.
var joinFailures = []struct {
	err          error
	name, advice string
	status       int
}{
	{gossip.ErrOtherCluster, "other_cluster", "check --cluster on both nodes", http.StatusConflict},
	{gossip.ErrVersion, "version", "upgrade the older node", http.StatusConflict},
	{gossip.ErrBarred, "barred", "see \"gossipd unbar\"", http.StatusConflict},
	{gossip.ErrUnauthorized, "unauthorized", "check the TLS settings or --shared-keys on both nodes", http.StatusConflict},
	{gossip.ErrDuplicateNodeID, "duplicate_id", "give each node a unique --name", http.StatusConflict},
	{gossip.ErrDialOnly, "dial_only", "run \"gossipd join\" on that node instead", http.StatusConflict},
	{gossip.ErrLimit, "full", "try another node", http.StatusServiceUnavailable},
	{gossip.ErrUnreachable, "unreachable", "check the --listen address of that node", http.StatusServiceUnavailable},
	{context.DeadlineExceeded, "timeout", "the nodes may still join", http.StatusServiceUnavailable},
	{gossip.ErrSelf, "self", "specify another node", http.StatusConflict},
}

// join links to the node at the address parameter. Unlike --seeds, it accepts only HOST:PORT, so that a client cannot
// make the daemon read a file or fetch a URL.
func (s *Server) join(w http.ResponseWriter, r *http.Request) {
	peer, err := s.joinAddress(r)
	if err == nil {
		jsonHandler(func(*http.Request) (any, error) { return peer, nil }).ServeHTTP(w, r)
		return
	}
	for _, f := range joinFailures {
		if errors.Is(err, f.err) {
			writeFailure(w, r, api.Failure{Error: err.Error() + ": " + f.advice, Reason: f.name}, f.status)
			return
		}
	}
	writeError(w, r, err.Error(), statusCode(err))
}

func (s *Server) joinAddress(r *http.Request) (api.Peer, error) {
	query := r.URL.Query()
	address := query.Get("address")
	seed, err := resolver.DNS(address, nil)
	if strings.ContainsAny(address, "@?") { // a URL, which may have a password
		return api.Peer{}, errors.New("invalid address: specify HOST:PORT, such as 10.0.0.1:7946, and not a URL")
	}
	if _, _, malformed := net.SplitHostPort(address); err != nil || malformed != nil {
		return api.Peer{}, fmt.Errorf("invalid address %+.80q: specify HOST:PORT, such as 10.0.0.1:7946", address)
	}
	timeout, err := api.DurationParam(query, "timeout")
	if err != nil {
		return api.Peer{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), max(minTimeout, cmp.Or(timeout, api.DefaultTimeout)))
	defer cancel()
	addrs, err := seed.Resolve(ctx)
	if err != nil {
		return api.Peer{}, fmt.Errorf("%w: %w", gossip.ErrUnreachable, err)
	}
	p, err := s.Node.Join(ctx, addrs...)
	if err == nil {
		err = s.Node.Sync(ctx) // so that the member list has the peer
	}
	id := uint64(p.NodeID)
	return api.Peer{NodeID: id, NodeIDStr: id, Name: p.Name, Address: p.Addr.String(), DialOnly: p.DialOnly}, err
}
