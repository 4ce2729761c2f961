package gossiptest

import "time"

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
// because they were registered late. It reports whether all of them have returned.
func (s *Sim) finishCleanups() (haveReturned bool) {
	haveReturned = true
	var pending []func()
	for {
		// Take all of them. A cleanup may unblock the test function, which would then call the next one concurrently.
		s.mu.Lock()
		pending = append(pending, s.cleanups...)
		s.cleanups = nil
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
