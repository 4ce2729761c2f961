package deletiontest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

func TestDeletedPresenceStaysOffTheDisk(t *testing.T) {
	const secret = "from-a-phone"
	inWorld(t, shortTTL, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		w.start(a, b)
		withdraw, err := a.Announce(w.Context(), "online:7", nil)
		w.check(err)
		w.RunFor(time.Second)
		b.delete("online:7")
		w.RunFor(time.Second)
		withdraw()
		w.RunFor(7 * time.Minute)
		_, err = a.Announce(w.Context(), "online:7", []byte(secret))
		w.check(err)
		w.RunFor(3 * time.Second)
		if b.hasOnDisk(secret) {
			w.Error("the announced value is on a disk")
		}
	})
}

// An operator clears the cluster with a loop over Infos.
func TestDeletedReportsStayOffTheDisk(t *testing.T) {
	inWorld(t, shortTTL, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		w.start(a, b)
		limiter, err := ratelimit.New(a.Gossip, "logins", 5, time.Hour)
		w.check(err)
		_, err = ratelimit.New(b.Gossip, "logins", 5, time.Hour)
		w.check(err)
		limiter.Allow("first")
		w.RunFor(time.Second)
		for key := range b.Infos("ratelimit:") {
			b.delete(key)
		}
		for i := range 7 * 60 {
			limiter.Allow(fmt.Sprint("user", i))
			w.RunFor(time.Second)
		}
		limiter.Allow("last")
		w.RunFor(1900 * time.Millisecond)
		n := 0
		for key, info := range b.Infos("ratelimit:") {
			n++
			if b.hasOnDisk(string(info.Value)) {
				w.Errorf("the report under %s is on the disk", key)
			}
		}
		if n == 0 {
			w.Error("there is no report")
		}
	})
}
