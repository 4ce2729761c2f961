package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// listLeft is how long nodes that have left stay on the list of members.
const MemberRetention = time.Hour

// maxLeave is how long a node that stops waits until others know. If one of them hangs, the rest does know.
const leaveTimeout = 2 * time.Second

var errNoNode = errors.New("no node: give its name or ID")

// bar shuts a node out. The body says why.
func (s *Server) bar(r *http.Request) (any, error) {
	node := r.URL.Query().Get("node") // FormValue would read the body, which curl sends as a form
	if node == "" {                   // some nodes have no name
		return nil, errNoNode
	}
	why, err := api.ReadValue(r.Body)
	if err != nil {
		return nil, err
	}
	return struct{}{}, s.Node.Bar(s.nodeID(node), string(why))
}

var errNotBarred = errors.New("this node is not barred: \"gossipd list barred:\" shows who is")

func (s *Server) unbar(r *http.Request) (any, error) {
	if r.FormValue("node") == "" {
		return nil, errNoNode
	}
	id := s.nodeID(r.FormValue("node"))
	if !s.barred(id) {
		return nil, cmp.Or(s.requireCaughtUp(), errNotBarred)
	}
	return struct{}{}, s.Node.Unbar(id)
}

func (s *Server) barred(id gossip.NodeID) bool {
	_, err := s.Node.GetInfo(gossip.MakeKey(gossip.KeyBarredPrefix, strconv.FormatUint(uint64(id), 10)))
	return err == nil
}

// nodeID returns the ID of the node with a name, or with an ID in text. The node may have gone.
func (s *Server) nodeID(node string) gossip.NodeID {
	for _, m := range s.Members.Members() {
		if m.Name == node {
			return m.NodeID
		}
	}
	if id, err := strconv.ParseUint(node, 10, 64); err == nil {
		return gossip.NodeID(id)
	}
	return gossip.MakeNodeID(node)
}

func toMember(m members.Member) api.Member {
	return api.Member{
		NodeID: uint64(m.NodeID), NodeIDStr: uint64(m.NodeID), Name: m.Name,
		Address: m.Address, State: m.State.String(), Since: m.Since,
	}
}

func (s *Server) members(*http.Request) (any, error) {
	all := []api.Member{}
	for _, m := range s.Members.Members() {
		shown := toMember(m)
		if s.barred(m.NodeID) {
			shown.State = "barred"
		}
		all = append(all, shown)
	}
	slices.SortStableFunc(all, func(x, y api.Member) int { return strings.Compare(x.Name, y.Name) })
	return all, nil
}

func (s *Server) watchMembers(r *http.Request) (iter.Seq[api.Member], error) {
	return filterMap(s.Members.Watch(r.Context()), func(e members.Event) (api.Member, bool) {
		m := toMember(e.Member)
		m.Event = e.Kind.String()
		return m, true
	}), nil
}

// status waits until the node is ready, but no longer than the request says.
func (s *Server) status(r *http.Request) (any, error) {
	if wait := r.FormValue("wait"); wait != "" {
		d, err := api.ParseDuration(wait)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), d)
		defer cancel()
		s.Node.WaitCaughtUp(ctx) // the status says how this has ended
	}
	st := s.Node.Status()
	shown := api.Status{
		NodeID: uint64(st.NodeID), NodeIDStr: uint64(st.NodeID), Name: s.Node.NodeName(st.NodeID),
		Cluster: st.ClusterID, Version: s.Version,
		Ready: st.CaughtUp, Partitioned: st.Partitioned, Links: []string{}, Failures: []string{},
	}
	for _, l := range st.Links {
		shown.Links = append(shown.Links, l.Peer.String())
	}
	for _, f := range st.Attempts {
		shown.Failures = append(shown.Failures, f.String())
	}
	if st.StoreError != nil {
		shown.StoreError = st.StoreError.Error()
	}
	switch {
	case st.CaughtUp:
	case st.Incarnation == 0:
		shown.Reason = "the node is starting, or cannot write to its --store: see its log"
	case len(shown.Failures) > 0:
		shown.Reason = "no other node answers: " + strings.Join(shown.Failures, "; ")
	default:
		shown.Reason = "the node is still catching up with its network"
	}
	return shown, nil
}

// leave has this node leave, and ends the control API. That ends the program: see serve.
func (s *Server) leave(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), leaveTimeout)
	_, err := s.Node.Leave(ctx)
	cancel()
	_ = r.Context().Value(http.ServerContextKey).(*http.Server).Shutdown(ctx) // returns before this request ends
	if err != nil {
		return nil, fmt.Errorf("this node stops, but others may take it for failed: %w: "+
			"write gossipd forget on one of them", err)
	}
	return struct{}{}, nil
}

// forget takes the failed members with a name or ID off the list.
func (s *Server) forget(r *http.Request) (any, error) {
	node, err := r.FormValue("node"), errors.New("no member has this name or ID: see \"gossipd members\"")
	var f api.Forgotten
	if node == "" {
		return f, errNoNode
	}
	for _, m := range s.Members.Members() {
		if m.Name != node && strconv.FormatUint(uint64(m.NodeID), 10) != node {
			continue
		}
		switch m.State {
		case members.StateFailed:
			err = s.Members.Forget(m.NodeID)
			if !errors.Is(err, gossip.ErrNotFound) {
				return api.Forgotten{}, err
			}
			f, err = api.Forgotten{State: m.State.String(), ListedUntil: time.Now().Add(MemberRetention)}, nil
		case members.StateLeft: // no alert counts it
			f, err = api.Forgotten{State: m.State.String(), ListedUntil: m.Since.Add(MemberRetention)}, nil
		case members.StateSuspect:
			err = fmt.Errorf("%s is only suspected: try again in a few seconds", m.Name)
		default:
			err = fmt.Errorf("%s is %v, and only a failed node can be forgotten: to stop it for good, write gossipd leave there",
				m.Name, m.State)
		}
	}
	return f, err
}
