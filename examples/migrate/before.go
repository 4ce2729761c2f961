package main

import (
	"errors"
	"io"
	"maps"
	"sync"

	"github.com/grapevine-go/grapevine/gossip/memberlist" // was "github.com/hashicorp/memberlist"
)

// A listService is the service as it was written for memberlist. With the changed import line it is a bridge, unless
// the environment variable GRAPEVINE_MODE is "memberlist".
type listService struct {
	settings
	list  *memberlist.Memberlist
	queue memberlist.TransmitLimitedQueue
	seen  sync.Map // the messages so far

	mu   sync.Mutex        // guards meta
	meta map[string]string // by member
}

func startListService(set settings) (service, error) {
	s := &listService{settings: set, meta: make(map[string]string)}
	conf := memberlist.DefaultLANConfig()
	conf.Name, conf.BindAddr, conf.BindPort, conf.Label, conf.SecretKey = s.Name, "127.0.0.1", s.Port, label, s.Key
	conf.Delegate, conf.Events, conf.LogOutput = s, s, io.Discard
	s.queue.RetransmitMult, s.queue.NumNodes = conf.RetransmitMult, func() int { return len(s.members()) }
	var err error
	if s.list, err = memberlist.Create(conf); err != nil {
		return nil, err
	}
	if _, err := s.list.Join(s.Seeds); err != nil {
		return nil, errors.Join(err, s.list.Shutdown())
	}
	return s, nil
}

func (s *listService) broadcast(msg string) error {
	s.NotifyMsg([]byte(msg))
	return nil
}

func (s *listService) members() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.meta)
}

func (s *listService) legacy() []string { return s.list.Legacy() }
func (s *listService) stop() error      { return errors.Join(s.list.Leave(stopTimeout), s.list.Shutdown()) }

// NotifyMsg handles each message once, and rebroadcasts it.
func (s *listService) NotifyMsg(data []byte) {
	if _, isKnown := s.seen.LoadOrStore(string(data), true); !isKnown {
		report(event{Received: string(data)})
		s.queue.QueueBroadcast(message(data))
	}
}

func (s *listService) GetBroadcasts(overhead, limit int) [][]byte {
	return s.queue.GetBroadcasts(overhead, limit)
}

func (s *listService) NodeMeta(int) []byte           { return []byte(s.Stage) }
func (s *listService) LocalState(bool) []byte        { return nil }
func (s *listService) MergeRemoteState([]byte, bool) {}
func (s *listService) NotifyJoin(n *memberlist.Node) { s.NotifyUpdate(n) }

func (s *listService) NotifyUpdate(n *memberlist.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.meta[n.Name] = string(n.Meta)
}

func (s *listService) NotifyLeave(n *memberlist.Node) {
	report(event{Gone: n.Name})
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.meta, n.Name)
}

type message string

func (m message) Invalidates(memberlist.Broadcast) bool { return false }
func (m message) Message() []byte                       { return []byte(m) }
func (m message) Finished()                             {}
