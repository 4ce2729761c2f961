package livestest

import (
	"testing"
	"time"
)

// These are the limits for the longest start of a life.
const (
	prompt   = 1500 * time.Millisecond // the node has a ready peer, or no seeds
	searched = 6 * time.Second         // it has looked for a ready node in vain, but no former member is missing
	waited   = 27 * time.Second        // it has waited in vain for a former member
)

// ordinary runs a life that needs no operator, and checks its longest start.
func ordinary(t *testing.T, kind seeding, name string, limit time.Duration, body func(f *fleet)) {
	t.Helper()
	live(t, kind, name, func(f *fleet) {
		body(f)
		f.Logf("the longest start took %v", f.longest)
		if f.longest > limit {
			f.Errorf("the longest start took %v, want at most %v", f.longest, limit)
		}
	})
}

// powerLoss founds the cluster, and crashes all of its nodes.
func (f *fleet) powerLoss() {
	f.found()
	f.crash(f.all()...)
}

func TestOrdinaryLives(t *testing.T) {
	for _, kind := range []seeding{first, loopback, service, names, fixed} {
		absent := waited
		if kind == loopback { // a refusal on the node's own machine ends the wait
			absent = searched
		}
		ordinary(t, kind, "down reversed, up in order", searched, func(f *fleet) {
			f.found()
			f.stop(2, 1)
			f.revoke(0)
			f.stop(0)
			f.ordered(0, 1, 2)
		})
		ordinary(t, kind, "down in order, up in order", absent, func(f *fleet) {
			f.found()
			f.stop(0, 1, 2)
			f.ordered(0, 1, 2)
		})
		ordinary(t, kind, "down together, up in order", searched, func(f *fleet) {
			f.found()
			f.together(0, 1, 2)
			f.ordered(0, 1, 2)
		})
		ordinary(t, kind, "power loss, up in order", absent, func(f *fleet) {
			f.powerLoss()
			f.ordered(0, 1, 2)
		})
		ordinary(t, kind, "power loss, up together", searched, func(f *fleet) {
			f.powerLoss()
			f.parallel(0, 1, 2)
		})
	}
	for _, kind := range []seeding{service, fixed, first} {
		ordinary(t, kind, "rolling restart", prompt, func(f *fleet) {
			f.found()
			for i := range 3 {
				f.stop(i)
				f.ordered(i)
			}
		})
		ordinary(t, kind, "two machines are removed, the third restarts", searched, func(f *fleet) {
			f.found()
			f.stop(2, 1)
			f.pods[1].vanish()
			f.pods[2].vanish()
			f.crash(0)
			f.ordered(0)
		})
		ordinary(t, kind, "power loss, one machine never returns", waited, func(f *fleet) {
			f.powerLoss()
			f.pods[2].vanish()
			f.parallel(0, 1)
		})
	}
	for _, kind := range []seeding{service, first, loopback} {
		ordinary(t, kind, "first day, in order", prompt, func(f *fleet) { f.ordered(0, 1, 2) })
	}
	for _, kind := range []seeding{service, first} {
		ordinary(t, kind, "power loss, up in order, 30 s for Start", waited, func(f *fleet) {
			f.powerLoss()
			f.specs[0].deadline = 30 * time.Second
			f.ordered(0)
		})
	}
	ordinary(t, service, "power loss, two pods have new names and disks", waited, func(f *fleet) {
		f.powerLoss()
		f.specs[1], f.specs[2] = f.newSpec(1, "web-x"), f.newSpec(2, "web-y")
		f.parallel(0, 1, 2)
	})
	ordinary(t, service, "the only node restarts while DNS is down", searched, func(f *fleet) {
		f.ordered(0)
		f.pods[0].put(token, "valid", stored)
		f.stop(0)
		f.failDNS(forever)
		f.ordered(0)
	})
	ordinary(t, service, "no disks, scale from zero", prompt, func(f *fleet) {
		f.change(diskless)
		f.found()
		f.together(0, 1, 2)
		f.ordered(0, 1, 2)
	})
	ordinary(t, first, "a single node crashes", prompt, func(f *fleet) {
		f.ordered(0)
		f.pods[0].put(token, "valid", stored)
		f.crash(0)
		f.ordered(0)
	})
	ordinary(t, fixed, "a node restarts while another is down", prompt, func(f *fleet) {
		f.found()
		f.crash(2)
		f.pods[2].vanish()
		f.stop(1)
		f.ordered(1)
	})
	ordinary(t, fixed, "Bootstrap at every start, power loss, up in order", searched, func(f *fleet) {
		f.change(bootstrapped)
		f.powerLoss()
		f.ordered(0, 1, 2)
	})
	ordinary(t, first, "seeds are given only at the first start", prompt, func(f *fleet) {
		f.found()
		f.stop(2)
		f.revoke(0)
		f.specs[2].Seeds = nil
		f.ordered(2)
	})
	ordinary(t, first, "a laptop restarts offline", waited, func(f *fleet) {
		f.found()
		f.stop(2)
		f.specs[2].isCutOff = true
		f.ordered(2)
	})
}

// TestMoreOrdinaryLives has the lives that a wait for former members is most likely to harm.
func TestMoreOrdinaryLives(t *testing.T) {
	upTogether := func(f *fleet) {
		f.powerLoss()
		f.parallel(0, 1, 2)
	}
	for _, kind := range []seeding{fixed, names} {
		ordinary(t, kind, "a seed has left, power loss, up together", searched, func(f *fleet) {
			f.found()
			f.stop(2)
			f.pods[2].vanish()
			f.RunFor(time.Minute)
			f.crash(0, 1)
			f.parallel(0, 1)
		})
	}
	ordinary(t, readyDNS, "power loss, up together", waited, upTogether) // the pods cannot find each other until one is ready
	ordinary(t, subnet, "power loss, up together", searched, upTogether)
	ordinary(t, broker, "power loss, up together", searched, upTogether)
	ordinary(t, hosts, "DNS lists only ready nodes, power loss, up together", searched, func(f *fleet) {
		f.powerLoss()
		f.addService("hosts.test", true)
		f.parallel(0, 1, 2)
	})
	ordinary(t, hosts, "DNS is down, power loss, up together", searched, func(f *fleet) {
		f.powerLoss()
		f.failDNS(forever)
		f.parallel(0, 1, 2)
	})
	ordinary(t, first, "a dial-only node reboots offline", waited, func(f *fleet) {
		f.specs[2].DialOnly = true
		f.found()
		f.stop(2)
		f.specs[2].isCutOff = true
		f.ordered(2)
	})
	for _, kind := range []seeding{service, first} {
		ordinary(t, kind, "one pod was killed, its survivor restarts a second and third time", searched, func(f *fleet) {
			f.found()
			f.stop(2)
			f.crash(1)
			for i := range 3 {
				f.RunFor(2 * time.Minute)
				f.stop(0)
				f.ordered(0)
				if i == 0 {
					f.longest = 0 // only this restart may wait
				}
			}
		})
		ordinary(t, kind, "power loss, up in order, 10 s for Start", 9*time.Second, func(f *fleet) {
			f.powerLoss()
			f.specs[0].deadline = 10 * time.Second
			f.ordered(0)
		})
	}
	ordinary(t, service, "power loss, a supervisor kills each start after 12 s", 45*time.Second, func(f *fleet) {
		f.powerLoss()
		began := f.Now()
		for f.begin(0); !f.pods[0].wait(12*time.Second) && f.Now()-began < patience; f.begin(0) {
			f.crash(0)
		}
		f.await(0)
		f.longest = f.Now() - began // of all attempts together
	})
	ordinary(t, first, "Bootstrap at every start, power loss, up in order", prompt, func(f *fleet) {
		f.change(bootstrapped)
		f.powerLoss()
		f.ordered(0, 1, 2)
	})
	ordinary(t, service, "WaitReady, power loss, up together", searched, func(f *fleet) {
		f.change(strict)
		upTogether(f)
	})
	for _, kind := range []seeding{fixed, first} {
		ordinary(t, kind, "gossip.New, power loss, up together", searched, func(f *fleet) {
			f.change(bare)
			upTogether(f)
		})
	}
	ordinary(t, first, "gossip.New, power loss, up in order", waited, func(f *fleet) {
		f.change(bare)
		f.powerLoss()
		f.ordered(0, 1, 2)
	})
}
