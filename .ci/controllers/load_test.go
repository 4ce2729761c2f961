package controllers

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	writeInterval = 100 * time.Millisecond
	// balancerLag is how long a terminating pod still gets requests, as it would from a load balancer.
	balancerLag = time.Second
)

// A write is a request that a pod has acknowledged.
type write struct {
	n   int
	pod string
}

// A load writes steadily through the ready pods in turn, and remembers what they have acknowledged.
type load struct {
	c *cluster

	mu           sync.Mutex // guards the fields below; held during each request, so that holding it pauses the load
	acknowledged []write    // the writes of which a copy must exist
	inDoubt      int        // the number of failed requests that may have taken effect
	total        int        // the number of acknowledged writes, including those whose copies were all destroyed
	failures     []error
	availableAt  map[string]time.Time // when each pod was last seen available, by UID
}

// startLoad starts a load that runs until the test ends.
func startLoad(c *cluster) *load {
	l, done := &load{c: c, availableAt: map[string]time.Time{}}, make(chan struct{})
	go func() {
		defer close(done)
		for n := 0; c.t.Context().Err() == nil; n++ {
			l.send(n)
			time.Sleep(writeInterval)
		}
	}()
	c.t.Cleanup(func() { <-done })
	return l
}

func (l *load) send(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	backends := l.c.find(func(p pod) bool {
		if p.isAvailable() {
			l.availableAt[p.Metadata.UID] = time.Now()
		}
		return p.isReady() && time.Since(l.availableAt[p.Metadata.UID]) < balancerLag
	})
	if len(backends) == 0 {
		return
	}
	to := backends[n%len(backends)]
	err := l.c.workload.write(l.c, to, n)
	if err == nil {
		l.acknowledged = append(l.acknowledged, write{n, to.Metadata.Name})
		l.total++
		return
	}
	l.failures = append(l.failures, fmt.Errorf("write %d through %s: %w", n, to.Metadata.Name, err))
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
		l.inDoubt++
	}
}

// killAll calls kill, which must kill all processes, between two writes. Without a store, no copy survives.
func (l *load) killAll(kill func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kill()
	if !l.c.workload.hasStore {
		l.acknowledged, l.inDoubt = nil, 0
	}
}

// counts returns the number of acknowledged writes, and the errors of the other requests.
func (l *load) counts() (total int, failures []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total, slices.Clone(l.failures)
}

// verify checks that the cluster accepts new writes, and that each ready pod then gets all acknowledged writes. It
// excuses those that were acknowledged by the absent pods, whose volumes may have the only copy.
func (l *load) verify(absent ...pod) {
	t := l.c.t
	t.Helper()
	before, _ := l.counts()
	await(t, "new writes", func() error {
		if total, failures := l.counts(); total < before+30 {
			return fmt.Errorf("only %d were acknowledged; the last failure is %v", total-before, failures[max(len(failures)-1, 0):])
		}
		return nil
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	want := slices.DeleteFunc(slices.Clone(l.acknowledged), func(w write) bool {
		return slices.ContainsFunc(absent, func(p pod) bool { return p.Metadata.Name == w.pod })
	})
	await(t, "the acknowledged writes", func() error {
		pods := l.c.find(pod.isAvailable)
		if len(pods) == 0 {
			return errors.New("no pod is ready")
		}
		for _, p := range pods {
			if err := l.c.workload.verify(l.c, p, want, l.inDoubt); err != nil {
				return fmt.Errorf("pod %s: %w", p.Metadata.Name, err)
			}
		}
		return nil
	})
}
