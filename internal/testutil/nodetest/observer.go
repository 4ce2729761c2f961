package nodetest

import (
	"sync"

	"github.com/grapevine-go/grapevine/gossip"
)

// Observed records the calls of a [gossip.Observer]. The zero value is ready to use.
type Observed struct {
	sync.Mutex   // guards the other fields; a test need not lock it after synctest.Wait
	Up, Down     []gossip.Peer
	Refused      []*gossip.RefusedError
	InfosRefused []string // each has the form "key: error"
}

// Observer returns an observer whose calls o records.
func (o *Observed) Observer() *gossip.Observer {
	return &gossip.Observer{
		LinkUp:      func(p gossip.Peer) { add(o, &o.Up, p) },
		LinkDown:    func(p gossip.Peer) { add(o, &o.Down, p) },
		Refused:     func(e *gossip.RefusedError) { add(o, &o.Refused, e) },
		InfoRefused: func(key string, err error) { add(o, &o.InfosRefused, key+": "+err.Error()) },
	}
}

func add[V any](o *Observed, list *[]V, v V) {
	o.Lock()
	defer o.Unlock()
	*list = append(*list, v)
}
