package hook

import (
	"slices"
	"sync"
	"time"
)

// A Problem is a condition from which the application suffers and that an operator should see, such as refused events.
type Problem struct {
	// Text says what is wrong, in the form of a log message: lower case, without a final period. It identifies the kind
	// of problem, so it must be a constant.
	Text string

	// Subject names what is affected, such as a rate limiter, or is "". Problems with different subjects are separate.
	Subject string

	// Advice says what to do, in full sentences. It may be "".
	Advice string

	// Cause is the reason for this occurrence, or nil. It is shown to operators, so it must not quote a value. Its Error
	// method may be called later, on any goroutine.
	Cause error
}

// A CurrentProblem is a Problem that has occurred within the last ProblemTime, as it was last reported.
type CurrentProblem struct {
	Problem
	Count       uint64        // number of occurrences since First
	First, Last time.Duration // monotonic times of the first and the latest occurrence
}

// ProblemTime is how long a problem stays current after its latest occurrence.
const ProblemTime = time.Minute

// maxSubjects is the maximum number of current problems with the same Text and different subjects. Further subjects
// are counted together, under otherSubjects.
const (
	maxSubjects   = 8
	otherSubjects = "others"
)

// problems holds the current problems of a node, and those that have ended since the last new one began.
type problems struct {
	mu   sync.Mutex       // guards list
	list []CurrentProblem // in the order in which they began
}

// Report records one occurrence of p. The status page shows p as a warning until it has not occurred for ProblemTime.
// The node logs p when it begins, and again in each further ProblemTime in which it occurs.
//
// Report does not block, and does not allocate unless it logs. It may be called on the event loop, and with locks held.
func (n *Node) Report(p Problem) {
	now, _ := n.Now()
	if current, isDue := n.problems.add(p, now); isDue {
		n.LogProblem(current)
	}
}

// Show is like Report, but does not log p.
func (n *Node) Show(p Problem) {
	now, _ := n.Now()
	n.problems.add(p, now)
}

// add counts an occurrence of p, and reports whether it is time to log p.
func (s *problems) add(p Problem, now time.Duration) (_ CurrentProblem, isDue bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(c CurrentProblem) bool { return now-c.Last >= ProblemTime })
	i, subjects := s.find(p)
	if i < 0 && subjects >= maxSubjects {
		p.Subject = otherSubjects
		i, _ = s.find(p)
	}
	if i < 0 {
		s.list = append(s.list, CurrentProblem{p, 1, now, now})
		return s.list[len(s.list)-1], true
	}
	c := &s.list[i]
	now = max(now, c.Last) // concurrent callers may arrive out of order
	isDue = (now-c.First)/ProblemTime > (c.Last-c.First)/ProblemTime
	c.Problem, c.Count, c.Last = p, c.Count+1, now
	return *c, isDue
}

// find returns the index of p. If p is not listed, it returns -1 and the number of problems with the same Text.
func (s *problems) find(p Problem) (index, subjects int) {
	for i := range s.list {
		if c := &s.list[i]; c.Text == p.Text {
			if c.Subject == p.Subject {
				return i, 0
			}
			subjects++
		}
	}
	return -1, subjects
}

// Problems returns the current problems, in the order in which they began.
func (n *Node) Problems() []CurrentProblem {
	now, _ := n.Now()
	n.problems.mu.Lock()
	defer n.problems.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.problems.list), func(c CurrentProblem) bool { return now-c.Last >= ProblemTime })
}

// Pauses describes the time by which a node's event loop was late, because the process was suspended or short of CPU.
type Pauses struct {
	Total time.Duration // the sum of all delays since the node was created, including those too short to be a pause

	// Lost is the length of the latest pause, plus that of the pauses that led up to it at intervals below ProblemTime. Ago
	// is the time since it ended. Both are 0 if there was no pause within ProblemTime.
	Lost, Ago time.Duration

	// IsRecovering reports that the latest pause is so recent that it explains lost links and missing writes.
	IsRecovering bool
}
