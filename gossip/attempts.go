package gossip

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// maxAttempts is how many addresses a node remembers the last attempt for.
const maxAttempts = 64

// attempts has the last attempt for each address. It belongs to the loop.
type attempts struct {
	*loop
	all []attempt // the newest at the end
}

type attempt struct {
	addr transport.Addr
	at   int64 // Mono
	err  error
}

func (a *attempts) find(addr transport.Addr) int {
	return slices.IndexFunc(a.all, func(x attempt) bool { return x.addr == addr })
}

// begin records that addr is being dialled. An earlier result for addr stays until there is a
// new one, unless it is older than the loss of the last link.
func (a *attempts) begin(addr transport.Addr) {
	if i := a.find(addr); i < 0 || a.all[i].at < a.isolation.since {
		a.record(addr, errNoAnswerYet)
	}
}

func (a *attempts) record(addr transport.Addr, err error) {
	if i := a.find(addr); i >= 0 {
		a.all = slices.Delete(a.all, i, i+1)
	} else if len(a.all) == maxAttempts {
		a.all = slices.Delete(a.all, 0, 1)
	}
	a.all = append(a.all, attempt{addr, a.g.lastInput.Load(), err})
	if a.isolation.since != 0 {
		a.publishStatus()
	}
}

func (a *attempts) last(addr transport.Addr) error {
	if i := a.find(addr); i >= 0 {
		return a.all[i].err
	}
	return nil
}

// A node without a link logs that after firstWarning. It repeats the warning at intervals that
// double, up to lastWarning.
const (
	firstWarning = 5 * time.Second
	lastWarning  = 5 * time.Minute
)
