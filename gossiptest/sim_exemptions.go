package gossiptest

// The methods in this file relax the checks that Run makes after every run.

// DescribeFrames makes failure reports show the result of f for each frame instead of the frame's bytes.
//
// It also changes the determinism check: [Run] then compares only the time, sender, receiver and description of
// each frame. Code whose frames vary from run to run can pass the check if f omits the parts that vary, such as
// random IDs, and sorts the parts whose order varies. DescribeFrames does not apply to connections (see
// [Host.Listen]), for which a report shows only byte counts.
//
// f is called for every delivered frame, with the simulation locked. It must use nothing but the frame, and must
// not modify it.
func (s *Sim) DescribeFrames(f func(frame []byte) string) {
	s.world.Locked(func() { s.history.DescribeWith(f) })
}

// SkipCheck turns off the check by [Run] that two runs with the same seed are identical. Call it if the code under
// test is not deterministic, for example because it uses its own source of randomness. A seed then produces similar
// runs instead of identical ones. After a failure, Run still searches for a smaller set of faults and operations,
// and reports a set with which the test failed at least once.
func (s *Sim) SkipCheck() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecked = true
}

// AllowLeaks tells [Run] to ignore goroutines of the given packages that remain after the run. Use it for libraries
// that never stop their goroutines. The failure report for such a leak names the packages to pass.
func (s *Sim) AllowLeaks(packages ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mayLeak = append(s.mayLeak, packages...)
}
