package presence_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// playAll plays groups of steps for fleet.play, each preceded by its host.
func (f fleet) playAll(groups string) {
	f.s.Helper()
	for group := range strings.SplitSeq(groups, ", ") {
		f.play(int(group[0]-'0'), group[1:])
	}
}

// A user has a session on host 0, which goes away. RestartDelay waits for that session unless the user has moved.
func TestLogoutWithRestartDelay(t *testing.T) {
	const restartDelay = time.Minute
	for _, test := range shortrun.Rows(3, []struct {
		name     string
		steps    string // for fleet.playAll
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
	}) {
		t.Run(test.name, func(t *testing.T) {
			withFleet(t, fleetConfig{hosts: 4, options: &presence.Options{RestartDelay: restartDelay}}, func(f fleet) {
				f.playAll("0 Enter 20s, " + test.steps)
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

// wantStay plays the steps, which end with a logout, and checks whether RestartDelay then keeps the user listed on all hosts.
func wantStay(t *testing.T, steps string, want bool) {
	t.Helper()
	withFleet(t, fleetConfig{hosts: 4, options: &presence.Options{RestartDelay: time.Minute}}, func(f fleet) {
		f.playAll(steps)
		f.s.RunFor(leaveDelay + time.Second/2)
		for host := range f.Len() {
			if !f.Up(host) {
				continue
			}
			if got := f.App(host).roster.Count("r") == 1; got != want {
				f.s.Errorf("after the usual delay, host %d lists the user: %t, want %t", host, got, want)
			}
		}
	})
}

// Host 0 is the old host, host 1 the new one, and the others only read. A clock that is set just before the Enter has not been
// corrected yet.
func TestMoveWithWrongClock(t *testing.T) {
	for _, wrong := range []string{"2 ahead", "1 behind", "2 behind", "1 ahead", "0 ahead", "0 behind"} {
		for name, test := range map[string]struct {
			steps    string
			isListed bool
		}{
			"move":                {steps: "%s 5s, 0 Enter 5s crash 1s, 1 Enter 10s Leave"},
			"move after the step": {steps: "0 Enter 5s crash 1s, %s, 1 Enter 10s Leave"},
			"another device":      {steps: "0 Enter 1s, %s, 1 Enter 20s, 3 crash start 2s, 0 Shutdown 5s, 1 Leave", isListed: true},
		} {
			if name == "move after the step" && strings.HasPrefix(wrong, "0") {
				continue // host 0 has crashed by then, so nothing would read its clock
			}
			t.Run(wrong+"/"+name, func(t *testing.T) {
				if testing.Short() && wrong != "1 behind" {
					t.Skip("-short tries one clock")
				}
				wantStay(t, fmt.Sprintf(test.steps, wrong), test.isListed)
			})
		}
	}
}

// The user is on hosts 0 and 1 all along. Host 0 goes away, and the user then logs out on host 1.
func TestSecondDeviceIsNoMove(t *testing.T) {
	for name, steps := range map[string]string{
		"Update after the detection":     "0 crash 15s, 1 UpdateAway 1s",
		"Update before the detection":    "0 crash 1s, 1 UpdateAway 15s",
		"Update before the crash":        "1 UpdateAway 1s, 0 crash 15s",
		"Update before a shutdown":       "1 UpdateAway 1s, 0 Shutdown 5s",
		"Update after a shutdown":        "0 Shutdown 1s, 1 UpdateAway 5s",
		"Update to the other's value":    "0 UpdateAway 1s crash 1s, 1 UpdateAway 15s",
		"Update that restores its value": "0 UpdateAway 1s crash 1s, 1 UpdateOnline 15s",
		"Update while it is hidden":      "1 partition 15s, 0 crash 10s, 1 UpdateAway heal 10s",
		"Update that a new node sees":    "2 crash 1s, 1 UpdateAway 1s, 2 start 1s, 0 Shutdown 5s",
		"Enter that a paused node sees":  "1 Leave 5s, 2 pause, 1 Enter 26s, 0 Shutdown 5s",
		"rewrite that a new node sees":   "1 Enter 20s, 2 crash 1s, 1 LeaveLast 1s, 2 start 1s, 0 Shutdown 5s",
	} {
		t.Run(name, func(t *testing.T) {
			wantStay(t, "0 Enter 1s, 1 Enter 20s, "+steps+", 1 Leave", true)
		})
	}
}

func TestMoveBesideUpdates(t *testing.T) {
	for name, steps := range map[string]string{
		"with another value":     "0 crash 1s, 1 EnterAway 15s",
		"with an Update at once": "0 crash 1s, 1 Enter UpdateAway 15s",
		"with a later Update":    "0 crash 1s, 1 Enter 1s UpdateAway 15s",
		"after a brief absence":  "1 Enter 20s, 0 crash 15s, 1 Leave 1s EnterAway 15s",
		"after a reader's pause": "2 pause 30s, 0 crash 1s, 1 Enter 15s",
	} {
		t.Run(name, func(t *testing.T) {
			wantStay(t, "0 Enter 5s, "+steps+", 1 Leave", false)
		})
	}
}
