package gossiptest

import "time"

// CleanupAfterHosts registers a function to be called at the end of the run, after all hosts have stopped and after the
// functions passed to [Sim.Cleanup]. Use it to close what the hosts share, such as a database in which their nodes save
// their last writes as they stop:
//
//	db := openDatabase(s)
//	s.CleanupAfterHosts(func() { db.Close() })
//
// The method Cleanup of the *testing.T cannot do that, because it calls its functions outside the run's testing/synctest bubble.
//
// Functions are called in last added, first called order, even if the run has failed, and before [Run] looks for leaked
// goroutines. Each gets a virtual minute to return. It may report failures to the Sim, and may wait with package time,
// but the simulated network and the methods that wait for it, such as [Sim.RunFor], have stopped.
func (s *Sim) CleanupAfterHosts(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.afterHosts = append(s.afterHosts, f)
}

// runCleanups calls the functions passed to Cleanup, on the goroutine of the test function.
func (s *Sim) runCleanups() {
	s.mu.Lock()
	n := len(s.cleanups)
	if n == 0 {
		s.mu.Unlock()
		return
	}
	f := s.cleanups[n-1]
	s.cleanups = s.cleanups[:n-1]
	s.mu.Unlock()
	defer s.runCleanups() // deferred so that the remaining cleanups run even if f calls runtime.Goexit
	s.callCleanup(f)
}

func (s *Sim) callCleanup(f func()) {
	defer s.recoverPanic("a function passed to Cleanup")
	f()
}

// finishCleanups calls the functions that runCleanups has not reached, because the test function or another cleanup is blocked, or
// because they were registered late. It then calls those of CleanupAfterHosts, and reports whether all have returned.
func (s *Sim) finishCleanups() (haveReturned bool) {
	haveReturned = true
	var pending []func()
	for {
		// Take all of them. A cleanup may unblock the test function, which would then call the next one concurrently.
		s.mu.Lock()
		pending = append(pending, s.cleanups...)
		s.cleanups = nil
		if len(pending) == 0 {
			pending, s.afterHosts = s.afterHosts, nil
		}
		s.mu.Unlock()
		if len(pending) == 0 {
			return haveReturned
		}
		f, done := pending[len(pending)-1], make(chan struct{})
		pending = pending[:len(pending)-1]
		go func() {
			defer close(done)
			s.callCleanup(f)
		}()
		select {
		case <-done:
		case <-time.After(hostStopTimeout):
			haveReturned = false
			s.Errorf("a function passed to Cleanup did not return within %v%s", hostStopTimeout, cleanupStacks())
		}
	}
}
