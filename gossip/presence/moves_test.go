package presence_test

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/presence"
)

// A user has a session on host 0, which goes away. RestartDelay waits for that session unless the user has moved.
func TestLogoutWithRestartDelay(t *testing.T) {
	const restartDelay = time.Minute
	for _, test := range []struct {
		name     string
		steps    string // groups of steps for fleet.play, each preceded by its host
		isListed bool
	}{
		{name: "move after the detection", steps: "0 crash 20s, 1 Enter 20s Leave"},
		{name: "move before the detection", steps: "0 crash, 1 Enter 20s Leave"},
		{name: "move from a lost machine", steps: "0 vanish, 1 Enter 20s Leave"},
		{name: "logout before the detection", steps: "0 vanish, 1 Enter 1s Leave 9s"},
		{name: "move after a shutdown", steps: "0 Shutdown, 1 Enter 1s Leave"},
		{name: "move just before a shutdown", steps: "0 drain, 1 Enter 1s, 0 Shutdown 20s, 1 Leave"},
		{name: "move before a quick restart", steps: "0 crash, 1 Enter 4s, 0 start 20s, 1 Leave"},
		{name: "two moves", steps: "0 crash, 1 Enter 20s crash, 2 Enter 20s Leave"},
		{name: "move to the node of another tab", steps: "1 Enter 20s, 0 crash 1s, 1 Enter 20s Leave"},

		{name: "another device during a crash", steps: "1 Enter 6s, 0 crash 20s, 1 Leave", isListed: true},
		{name: "another device during a shutdown", steps: "1 Enter 4s, 0 Shutdown 5s, 1 Leave", isListed: true},
		{name: "another device, seen by a new node", steps: "1 Enter 20s, 2 crash start 2s, 0 Shutdown 5s, 1 Leave", isListed: true},
		{name: "a tab that closes before a shutdown", steps: "1 Enter 1s Leave 1s, 0 Shutdown 5s", isListed: true},
		{name: "the new node stops too", steps: "0 crash, 1 Enter 20s Shutdown 20s", isListed: true},
		{name: "move and return", steps: "1 Enter 1s Leave, 0 Enter 1s crash 20s", isListed: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withFleet(t, fleetConfig{hosts: 4, options: &presence.Options{RestartDelay: restartDelay}}, func(f fleet) {
				f.play(0, "Enter 20s")
				for group := range strings.SplitSeq(test.steps, ", ") {
					f.play(int(group[0]-'0'), group[1:])
				}
				f.s.RunFor(time.Second)
				f.want("within the usual delay", "ann", "online")

				f.s.RunFor(leaveDelay - time.Second/2)
				want := ""
				if test.isListed {
					want = "online"
				}
				f.want("after the usual delay", "ann", want)

				if testing.Short() {
					return
				}
				f.s.RunFor(restartDelay)
				if n := presence.Size(f.App(3).roster); n != 0 {
					f.s.Errorf("after RestartDelay, the roster holds %d items, want 0", n)
				}
			})
		})
	}
}
