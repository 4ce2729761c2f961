package simnet

import (
	"fmt"
	"math"
	"math/bits"
)

// Spread is the distribution of a link's latencies around its mean. Options.Jitter sets the width.
type Spread uint8

// Latency distributions. The mean of each is the mean latency of the link.
const (
	// Uniform draws latencies uniformly from the range mean ± Jitter*mean.
	Uniform Spread = iota
	// Exponential draws a fixed minimum of (1-Jitter)*mean plus an exponential tail. The standard deviation is
	// Jitter*mean.
	Exponential
	// LogNormal has no minimum and a heavier tail than Exponential. The standard deviation is Jitter times the
	// mean, and Jitter may exceed 1.
	LogNormal
)

func (n *Net) distance(from, to int32) int64 {
	if n.opts.Distance == nil {
		return int64(n.opts.Latency)
	}
	d := n.opts.Distance(int(from), int(to))
	if d < 0 {
		panic(fmt.Sprintf("simnet: Options.Distance from n%d to n%d is %v, must not be negative", from, to, d))
	}
	return int64(d)
}

// dialTime returns how many nanoseconds a dial from one host to another takes.
func (n *Net) dialTime(from, to int32) int64 {
	d := int64(n.opts.DialLatency)
	if n.opts.Distance == nil {
		return d
	}
	return int64(float64(d) * (float64(n.distance(from, to)) / float64(n.opts.Latency)))
}

// path identifies one direction of a link. It is hashed into random draws, so that each direction has its own
// random sequence.
type path struct {
	pair uint64 // the dialing host and the dialed host
	dial uint64 // the number of the dial and the sending side
}

func (l *link) path(side uint8) path {
	return pathOf(l.ends[0].host, l.ends[1].host, l.dial, side)
}

func pathOf(from, to int32, dial uint32, side uint8) path {
	return path{pair: uint64(from)<<32 | uint64(to), dial: uint64(dial)<<1 | uint64(side)}
}

// latency draws the latency of the k-th frame on path p, in nanoseconds, around the given mean. To get identical
// results on every machine, it uses log2 and exp2 instead of the functions in package math, whose results may
// differ between platforms.
func (n *Net) latency(mean int64, p path, k uint32) int64 {
	d, wide := mean, int64(n.opts.Jitter*float64(mean))
	switch n.opts.Spread {
	case Uniform:
		d += Below(Hash(n.opts.Seed, saltLatency, p.pair, p.dial, uint64(k)), 2*wide+1) - wide
	case Exponential:
		h := Hash(n.opts.Seed, saltLatency, p.pair, p.dial, uint64(k)) | 1
		d += int64(float64(wide)*(float64(64<<32-log2(h))*(math.Ln2/(1<<32)))) - wide
	case LogNormal:
		d = int64(float64(mean) * n.normal.factor(n.opts.Seed, p, k))
	}
	if n.opts.Instant {
		return max(d, 0)
	}
	return max(d, 1)
}

// resent randomly decides how many times the k-th frame on path p is lost before it arrives.
func (n *Net) resent(p path, k uint32) (times int64) {
	for times < maxResent && chance(Hash(n.opts.Seed, saltLoss, p.pair, p.dial, uint64(k), uint64(times)), n.opts.Loss) {
		times++
	}
	return times
}

const (
	maxResent  = 64 // maximum number of retransmissions of one frame
	resendTime = 4  // delay of one retransmission, as a multiple of the mean latency
)

// dropped randomly decides whether the k-th frame on path p is lost permanently, with probability
// Options.DatagramLoss.
func (n *Net) dropped(p path, k uint32) bool {
	return chance(Hash(n.opts.Seed, saltDatagram, p.pair, p.dial, uint64(k)), n.opts.DatagramLoss)
}

// chance maps the random number h to a boolean that is true with the given probability.
func chance(h uint64, probability float64) bool { return h>>11 < uint64(probability*(1<<53)) }

// logNormal draws log-normally distributed factors with mean 1.
type logNormal struct {
	sigma float64     // standard deviation of the factor's base-2 logarithm
	shift float64     // mean of the factor's base-2 logarithm
	roots [33]float64 // 2 to the power of 1, 1/2, 1/4, 1/8, ...
}

// newLogNormal returns a source of factors with the given standard deviation.
func newLogNormal(deviation float64) *logNormal {
	square := min(1+float64(deviation*deviation), 1<<20)
	variance := math.Ln2 * (float64(log2(uint64(square*(1<<40))))/(1<<32) - 40) // variance of the natural logarithm
	l := &logNormal{sigma: math.Sqrt(variance) * math.Log2E, shift: -variance / 2 * math.Log2E}
	l.roots[0] = 2
	for i := 1; i < len(l.roots); i++ {
		l.roots[i] = math.Sqrt(l.roots[i-1])
	}
	return l
}

// factor draws the latency factor for the k-th frame on path p, using the Marsaglia polar method.
func (l *logNormal) factor(seed uint64, p path, k uint32) float64 {
	for i := uint64(0); ; i++ {
		h := Hash(seed, saltLatency, p.pair, p.dial, uint64(k), i)
		x, y := float64(int32(h))/(1<<31), float64(int32(h>>32))/(1<<31)
		q := float64(x*x) + float64(y*y)
		if q == 0 || q >= 1 {
			continue
		}
		ln := math.Ln2 * (float64(log2(uint64(q*(1<<62))|1))/(1<<32) - 62)
		z := x * math.Sqrt(-2*ln/q)
		return l.exp2(float64(l.sigma*z) + l.shift)
	}
}

// exp2 returns 2 to the power of x.
func (l *logNormal) exp2(x float64) float64 {
	whole := math.Floor(x)
	f, part := 1.0, uint64((x-whole)*(1<<32))
	for i := 1; i < len(l.roots); i++ {
		if part>>(32-i)&1 != 0 {
			f *= l.roots[i]
		}
	}
	return math.Ldexp(f, int(whole))
}

// log2 returns the base-2 logarithm of h as a fixed-point number with 32 fractional bits. h must not be 0.
func log2(h uint64) uint64 {
	whole := bits.Len64(h) - 1
	m, r := h<<(63-whole), uint64(whole)
	for range 32 {
		m, _ = bits.Mul64(m, m)
		r <<= 1
		if m>>63 != 0 {
			r |= 1
		} else {
			m <<= 1
		}
	}
	return r
}

// Salts for [Hash], one for each kind of random draw. Drivers must use other values.
const (
	saltStart uint64 = iota + 3
	saltLatency
	saltLoss
	saltDatagram
	saltBurst uint64 = iota + 97
	saltDuplicate
	saltReorder
	saltBatch
)

// Mix adds the value v to the hash h.
func Mix(h, v uint64) uint64 {
	hi, lo := bits.Mul64(h^0x9e3779b97f4a7c15, v^0xe7037ed1a0b428db)
	return hi ^ lo ^ h<<1
}

// Hash returns a pseudorandom number derived from the seed and from words that identify the draw, such as a salt, a
// host and a frame number. Because there is no generator state, adding a draw in one place does not change any
// other draw.
func Hash(seed uint64, words ...uint64) uint64 {
	h := Mix(seed, 0x8ebc6af09c88c6e3)
	for _, w := range words {
		h = Mix(h, w)
	}
	h ^= h >> 32
	h *= 0xd6e8feb86659fd93
	return h ^ h>>29
}

// Below maps the random number h to the range [0, n).
func Below(h uint64, n int64) int64 {
	hi, _ := bits.Mul64(h, uint64(n))
	return int64(hi)
}

// MixBytes adds a string or byte slice to the hash h.
func MixBytes[T string | []byte](h uint64, b T) uint64 {
	h = Mix(h, uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		h = Mix(h, uint64(b[0])|uint64(b[1])<<8|uint64(b[2])<<16|uint64(b[3])<<24|
			uint64(b[4])<<32|uint64(b[5])<<40|uint64(b[6])<<48|uint64(b[7])<<56)
	}
	if len(b) == 0 {
		return h
	}
	last := uint64(0)
	for i := range len(b) {
		last |= uint64(b[i]) << (8 * i)
	}
	return Mix(h, last)
}

// NameKey returns a key for [Net.Task] that identifies the n-th task with the given name.
func NameKey(name string, n uint64) uint64 { return Mix(MixBytes(0, name), n) }
