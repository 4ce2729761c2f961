// Package backoff computes delays that grow exponentially. It reads no clock and adds no jitter, so the protocol core
// can use it.
package backoff

// A Policy is a sequence of delays, each twice as long as the previous one, up to a limit. It has no state: the caller
// keeps either the previous delay, for [Policy.After], or the number of retries, for [Policy.At], and resets the backoff
// by setting that value to zero. D is a time.Duration, or an int64 in any unit. No method overflows.
type Policy[D ~int64] struct{ first, longest D }

// New returns the policy whose delays start at first and never exceed longest, even if first does. Neither argument may
// be negative.
func New[D ~int64](first, longest D) Policy[D] { return Policy[D]{first, longest} }

// After returns the delay that follows previous. After(0) is the first delay.
func (p Policy[D]) After(previous D) D {
	if previous > p.longest/2 {
		return p.longest
	}
	return min(max(2*previous, p.first), p.longest)
}

// At returns the delay after n doublings. At(0) is the first delay. It panics if n is negative.
func (p Policy[D]) At(n int) D {
	if p.first > p.longest>>n {
		return p.longest
	}
	return p.first << n
}
