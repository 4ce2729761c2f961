package networktest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// consul#1682, consul#3358: the limit of a value is raised; one server was forgotten, and somebody uses the new size.
// Expected: that server lacks the one value, says so, and gets all other writes.
func TestValueLimitIsRaisedOnAllButOne(t *testing.T) {
	play(t, func(t *testing.T, s *site) {
		s.configure = func(id int, c *gossip.Config) {
			if c.Limits.Value = 40_000; id == 5 {
				c.Limits.Value = 10_000
			}
		}
		all := s.grow(1, 5)
		s.countAlarms(nil)
		all[0].put(t, "state", strings.Repeat("x", 20_000))
		time.Sleep(time.Minute)
		for _, p := range all[:4] {
			p.put(t, fmt.Sprint("flag:", p.id), "on")
		}
		time.Sleep(5 * time.Minute)
		for _, p := range all[:4] {
			if err := have(fmt.Sprint("flag:", p.id), "on", all...); err != nil {
				t.Error(err)
			}
		}
		st := all[4].Status()
		t.Logf("server 5: ready %v, caught up %v, %d links", st.Ready, st.CaughtUp, len(st.Links))
		s.noAlarms()
		all[4].show(t)
	})
}
