package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/advice"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/nodeview"
)

// MemberRetention is how long a node stays on the member list after it has left the cluster.
const MemberRetention = time.Hour

// leaveTimeout is how long a stopping node searches for a member that confirms its last writes. A hung peer does not delay a
// node whose writes another member has confirmed.
const leaveTimeout = 8 * time.Second

var (
	errNoNode   = errors.New("no node specified: provide its name or ID")
	errOwnBan   = errors.New("a node cannot ban itself, because it would stop before it has sent the ban: ban it on another node")
	errStopping = errors.New("this node is stopping")
	errNoMember = errors.New("no member has this name or ID: see \"gossipd members\"")
)

// bar bans a node from the cluster. The request body is the reason for the ban.
func (s *Server) bar(r *http.Request) (any, error) {
	// Do not use FormValue: curl labels the body as a form, so FormValue would consume it.
	node := r.URL.Query().Get("node")
	// Reject an empty name, which would match any member that has no name.
	if node == "" {
		return nil, errNoNode
	}
	why, err := s.readValue(r)
	if err != nil {
		return nil, err
	}

	id, status := s.nodeID(node), s.Node.Status()
	if id == status.NodeID {
		return nil, errOwnBan
	}
	if err := s.Node.Bar(id, string(why)); err != nil || status.Incarnation == 0 {
		return struct{}{}, withAdvice(err) // Sync would wait for a node that has not started
	}
	// Bar only queues the ban, and a node that has exhausted even its reserve then drops it.
	if err = s.Node.Sync(r.Context()); err == nil && !s.barred(id) {
		err = fmt.Errorf("%w: the node has reached Limits.Infos; delete entries or raise the limit", gossip.ErrLimit)
	}
	return struct{}{}, withAdvice(err)
}

func banKey(id gossip.NodeID) string {
	return gossip.MakeKey(gossip.KeyBarredPrefix, strconv.FormatUint(uint64(id), 10))
}

var errNotBarred = errors.New("the node is not banned: run \"gossipd list barred:\" to see the banned nodes")

func (s *Server) unbar(r *http.Request) (any, error) {
	if r.FormValue("node") == "" {
		return nil, errNoNode
	}
	id := s.nodeID(r.FormValue("node"))
	wasBarred := s.barred(id)
	// Lift the ban even if this node does not have it, because it may still be on its way from another node.
	if err := s.Node.Unbar(id); err != nil || wasBarred {
		return struct{}{}, withAdvice(err)
	}
	return nil, cmp.Or(s.requireData(r.Context()), errNotBarred)
}

func (s *Server) barred(id gossip.NodeID) bool {
	_, err := s.Node.GetInfo(banKey(id))
	return err == nil
}

// nodeID resolves a node name or decimal ID to a NodeID. The node does not have to be a current member.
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
	meta := m.Meta()
	return api.Member{
		NodeID: uint64(m.NodeID), NodeIDStr: uint64(m.NodeID), Name: m.Name,
		Address: m.Address, State: m.State.String(), Since: m.Since, Zone: m.Zone, DialOnly: m.DialOnly,
		Draining: m.Draining && m.State != members.StateLeft, Meta: textOf(meta), MetaRawBytes: meta,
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

// status reports the node's status. If the wait parameter is set, it first waits up to that long for the node to
// become ready.
func (s *Server) status(r *http.Request) (any, error) {
	if wait := r.FormValue("wait"); wait != "" {
		d, err := api.ParseDuration(wait)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), d)
		defer cancel()
		_ = nodeview.WaitReadyDespiteRefusals(ctx, s.Node) // the error is not needed, because the status reports the outcome
	}
	st := s.Node.Status()
	shown := api.Status{
		NodeID: uint64(st.NodeID), NodeIDStr: uint64(st.NodeID), Name: s.Node.NodeName(st.NodeID),
		Cluster: st.ClusterID, Version: s.Version, Zone: st.Zone, DialOnly: s.Config.DialOnly, Encryption: s.Encryption,
		Partitioned: st.Partitioned, Links: []string{}, Failures: []string{},
		Lag: api.Lag{Writes: st.Lag.Writes, Stalled: st.Lag.Stalled}, Withheld: st.Withheld, Holds: s.holds.count(),
	}
	shown.Usage = s.usage(st)
	shown.Sessions, shown.SessionUsers = s.rooms.Count()
	shown.BusyPrefix, shown.VersionsBlocked = st.BusyPrefix, s.Node.Stats().VersionsBlocked
	if st.Retention < math.MaxInt64 {
		shown.RetentionSeconds = new(st.Retention.Seconds())
	}
	if st.WithdrawalRetention < s.fullWithdrawalRetention {
		shown.WithdrawalRetentionSeconds = new(st.WithdrawalRetention.Seconds())
	}
	if id := st.Lag.Peer; id != 0 {
		shown.Lag.Peer = cmp.Or(s.Node.NodeName(id), strconv.FormatUint(uint64(id), 10))
	}
	if !st.Lag.Since.IsZero() {
		shown.Lag.Seconds = s.Node.Clock().Now().Sub(st.Lag.Since).Seconds()
	}
	for _, l := range st.Links {
		shown.Links = append(shown.Links, l.Peer.String())
	}
	if st.AllowPlaintext {
		shown.AllowPlaintext, shown.PlaintextLinks = true, []string{}
	}
	for _, p := range st.PlaintextLinks {
		shown.PlaintextLinks = append(shown.PlaintextLinks, p.String())
	}
	for _, f := range st.Attempts {
		shown.Failures = append(shown.Failures, advice.Translate(f.String()))
	}
	if st.AddressError != nil {
		shown.AddressError = advice.Translate(st.AddressError.Error())
	}
	if st.StoreError != nil {
		shown.StoreError = advice.Translate(st.StoreError.Error())
	}
	shown.Reason = notReady(s.Node, true)
	shown.Ready = shown.Reason == ""
	shown.Safe, shown.SafeReason = shown.Ready, shown.Reason
	return shown, nil
}

// usage reports how much of its limits the node uses.
func (s *Server) usage(st gossip.Status) *api.Usage {
	largest := s.Node.Usage()
	u := &api.Usage{
		Keys: largest.Infos, Bytes: st.Bytes, MaxBytes: st.BytesLimit, Incomplete: st.Incomplete,
		WriterBytes: st.WriterBytes, MaxWriterBytes: st.WriterBytesLimit, Writers: []api.Share{}, Prefixes: []api.Share{},
		HiddenKeys: largest.Hidden, HiddenBytes: largest.HiddenBytes,
	}
	label := func(id gossip.NodeID, name string) string { return cmp.Or(name, strconv.FormatUint(uint64(id), 10)) }
	if id := st.BytesLimitNode; id != 0 && id != st.NodeID {
		u.LimitedBy = label(id, s.Node.NodeName(id))
	}
	for _, w := range largest.Writers {
		u.Writers = append(u.Writers, api.Share{Name: label(w.NodeID, w.Name), Keys: w.Infos, Bytes: w.Bytes, HiddenKeys: w.Hidden})
	}
	for _, p := range largest.Prefixes {
		u.Prefixes = append(u.Prefixes, api.Share{Name: p.Prefix, Keys: p.Infos, Bytes: p.Bytes})
	}
	return u
}

// leave makes the node leave the cluster and then shuts down the HTTP server, which causes [Server.Serve] to return
// and the daemon to exit. It responds once the node has stopped, because the store can still fail to take the last writes.
func (s *Server) leave(r *http.Request) (any, error) {
	s.isAskedToLeave.Store(true)
	err := s.shutDown()
	ctx, cancel := context.WithCancel(r.Context())
	cancel()
	// ctx is already canceled, so Shutdown closes the listener without waiting for this request to finish.
	_ = r.Context().Value(http.ServerContextKey).(*http.Server).Shutdown(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w, but %w", errStopping, err)
	}
	return struct{}{}, nil
}

// forget removes a failed member, identified by name or ID, from the member list.
func (s *Server) forget(r *http.Request) (any, error) {
	node, err := r.FormValue("node"), errNoMember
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
		// A member that left cleanly triggers no alert, so do not remove it. Just report when it will drop off the
		// list.
		case members.StateLeft:
			f, err = api.Forgotten{State: m.State.String(), ListedUntil: m.Since.Add(MemberRetention)}, nil
		case members.StateSuspect:
			err = fmt.Errorf("%s is suspected but has not failed yet: try again in a few seconds", m.Name)
		default:
			err = fmt.Errorf("%s is %v, and only a failed node can be forgotten: to remove it, run \"gossipd leave\" on that node",
				m.Name, m.State)
		}
	}
	if err == errNoMember {
		err = cmp.Or(s.requireData(r.Context()), err)
	}
	return f, err
}
