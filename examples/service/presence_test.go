package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
)

// A connection is a call of whileOnline that has begun to serve.
type connection struct {
	user, name string
	called     time.Duration // when whileOnline was called
	served     time.Duration // when it began to serve, which is later on a host that was paused
	node       *grapevine.Node
	ctx        context.Context // done once the user has disconnected
}

func (c connection) isOpen() bool {
	select {
	case <-c.ctx.Done():
	case <-c.node.Done():
	default:
		return true
	}
	return false
}

// recipeSeeds returns the number of seeds for the test of a recipe.
func recipeSeeds() int {
	if testing.Short() {
		return 1
	}
	return 6
}

// TestPresence connects and disconnects users while hosts crash and the network fails. Each user has several connections,
// often to the same host. In the end, every host must name the user's latest open connection.
func TestPresence(t *testing.T) {
	const hosts, users = 4, 5
	gossiptest.RunSeeds(t, recipeSeeds(), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *grapevine.Node {
			node, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "test", Host: h})
			if err != nil {
				s.Fatal(err)
			}
			return node
		})
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		var mu sync.Mutex
		var all []connection
		for i := range 40 {
			r := s.Rand()
			host, user, at := r.IntN(hosts), fmt.Sprint("user", r.IntN(users)), time.Duration(i)*600*time.Millisecond
			ctx, disconnect := context.WithCancel(s.Context())
			s.Cleanup(disconnect)
			if r.IntN(4) > 0 {
				s.At(at+time.Duration(r.IntN(8000))*time.Millisecond, disconnect)
			}
			s.At(at, func() {
				if !c.Up(host) {
					return
				}
				conn := connection{user: user, name: fmt.Sprint("connection ", i), called: s.Now(), node: c.App(host), ctx: ctx}
				_ = whileOnline(ctx, conn.node, user, conn.name, func() { // an error means that the user is not served
					mu.Lock()
					conn.served = s.Now()
					all = append(all, conn)
					mu.Unlock()
					select {
					case <-ctx.Done():
					case <-conn.node.Done():
					}
				})
			})
		}
		s.RunFor(35 * time.Second)
		s.Quiet()

		check := func() error {
			mu.Lock()
			defer mu.Unlock()
			for u := range users {
				user := fmt.Sprint("user", u)
				var want []string
				open := slices.DeleteFunc(slices.Clone(all), func(c connection) bool { return c.user != user || !c.isOpen() })
				for _, conn := range open {
					if !slices.ContainsFunc(open, func(c connection) bool { return c.called > conn.served }) {
						want = append(want, conn.name)
					}
				}
				s.Sometimes("a user has several connections", len(open) > len(want) || testing.Short())
				s.Sometimes("a user is offline", len(open) == 0 || testing.Short())
				for host := range hosts {
					if got, ok := whereIs(c.App(host), user); ok != (want != nil) || ok && !slices.Contains(want, got) {
						return fmt.Errorf("host %d finds %s at %q, want one of %q", host, user, got, want)
					}
				}
			}
			return nil
		}
		s.Eventually(30*time.Second, "every host names the latest open connections", check)
	})
}

func TestUserIsNotServedIfTheAnnouncementFails(t *testing.T) {
	node := gossipmock.NewMockAnnouncer(gossipmock.NewController(t))
	node.EXPECT().Announce(gomock.Any(), "online:u1", []byte(`"web-1"`)).Return(nil, gossip.ErrLimit)
	err := whileOnline(t.Context(), node, "u1", "web-1", func() { t.Error("the user was served") })
	if !errors.Is(err, gossip.ErrLimit) {
		t.Errorf("whileOnline = %v, want ErrLimit", err)
	}
}
