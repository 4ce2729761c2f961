package presence_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// This file checks the figures for presence in docs/benchmarks.md, and the recipe of docs/presence.md.

func TestTimeToLeave(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates many clusters")
	}
	for _, test := range []struct {
		step        string
		least, most time.Duration // without the roster's delay
	}{
		{"Shutdown", 0, time.Second / 2},
		{"crash", 5 * time.Second, 5500 * time.Millisecond},
		{"vanish", 8 * time.Second, 9500 * time.Millisecond},
		{"partition", 8 * time.Second, 9500 * time.Millisecond},
	} {
		for _, delay := range []time.Duration{leaveDelay, 15 * time.Second} {
			t.Run(fmt.Sprint(test.step, " with ", delay), func(t *testing.T) {
				withFleet(t, fleetConfig{hosts: 5, options: &presence.Options{RestartDelay: delay}}, func(f fleet) {
					f.play(0, "Enter 40s")
					began := f.s.Now()
					f.play(0, test.step)
					for f.App(1).roster.Count("r") > 0 && f.s.Now()-began < time.Minute {
						f.s.RunFor(100 * time.Millisecond)
					}
					took := f.s.Now() - began
					t.Log("the user leaves after", took)
					if took < delay+test.least || took > delay+test.most {
						f.s.Errorf("the user leaves after %v, want %v to %v", took, delay+test.least, delay+test.most)
					}
				})
			})
		}
	}
}

// Sixty users each set a value of 40 bytes five times a second.
func TestCostOfUpdates(t *testing.T) {
	const users, updates = 60, 300
	for _, hosts := range []int{3, 10} {
		if hosts > 3 && testing.Short() {
			continue
		}
		withFleet(t, fleetConfig{hosts: hosts}, func(f fleet) {
			var sessions []*presence.Session[string]
			for i := range users {
				sessions = append(sessions, f.enter(i%hosts, fmt.Sprint("user-", i), "online"))
			}
			f.s.RunFor(30 * time.Second)
			before := f.s.Usage(-1).Bytes
			for i := range updates {
				f.check(sessions[i%users].Update(f.s.Context(), fmt.Sprintf("%038d", i)))
				f.s.RunFor(time.Second / 5 / users)
			}
			got := int(f.s.Usage(-1).Bytes-before) / updates / (hosts - 1)
			t.Logf("among %d nodes, an update takes %d bytes for each other node", hosts, got)
			if got < 145 || got > 180 {
				f.s.Errorf("an update takes %d bytes for each other node, want 145 to 180", got)
			}
		})
	}
}

func TestServerSentEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rooms, err := presence.New(startQuietNode(t, nil, "a").Gossip, "room", gossip.JSON[profile](), nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		time.AfterFunc(20*time.Second, func() {
			bob, err := rooms.Enter(ctx, "r", "bob", profile{})
			if err != nil {
				t.Error(err)
				return
			}
			defer bob.Leave()
			time.Sleep(time.Second)
			if err := bob.Update(ctx, profile{Status: "away"}); err != nil {
				t.Error(err)
			}
		})

		w := httptest.NewRecorder()
		err = stream(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil), rooms, "r", "ann")
		want := `data: {"ann":{"Name":"ann","Status":"online"}}` + "\n\n: heartbeat\n\n" +
			`data: {"Kind":0,"Room":"r","User":"bob","Value":{"Name":"","Status":""}}` + "\n\n" +
			`data: {"Kind":1,"Room":"r","User":"bob","Value":{"Name":"","Status":"away"}}` + "\n\n" +
			`data: {"Kind":4,"Room":"r","User":"bob","Value":{"Name":"","Status":"away"}}` + "\n\n"
		if got := w.Body.String(); err != nil || got != want {
			t.Errorf("stream = %v after sending %q, want nil after %q", err, got, want)
		}
		if got := w.Result().Header.Get("X-Accel-Buffering"); got != "no" {
			t.Errorf("X-Accel-Buffering = %q, want no", got)
		}
		if got := rooms.Nodes("r", "ann"); len(got) != 0 {
			t.Errorf("after the request, the user is on nodes %v, want none", got)
		}
	})
}
