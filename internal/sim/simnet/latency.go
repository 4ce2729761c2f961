package simnet

import (
	"fmt"
	"math"
	"math/bits"
)

// Spread is the distribution of a link's latencies around its mean. Options.Jitter sets the width.
type Spread uint8

// The distributions. The mean of each is the latency of the link.
const (
	Uniform Spread = iota // uniform, within Jitter times the mean on either side
	// at least 1-Jitter times the mean, plus an exponential tail; the standard deviation is Jitter
	// times the mean
	Exponential
	// log-normal, from 0 on with a heavier tail; the standard deviation is Jitter times the mean,
	// and Jitter may exceed 1
	LogNormal
)

func (n *Net) distance(from, to int32) int64 {
	if n.opts.Distance == nil {
		return int64(n.opts.Latency)
	}
	d := n.opts.Distance(int(from), int(to))
	if d < 0 {
		panic(fmt.Sprintf("simnet: Options.Distance from n%d to n%d is %v, want no negative one", from, to, d))
	}
	return int64(d)
}

// dialTime returns the duration of a dial from one host to another.
func (n *Net) dialTime(from, to int32) int64 {
	d := int64(n.opts.DialLatency)
	if n.opts.Distance == nil {
		return d
	}
	return int64(float64(d) * (float64(n.distance(from, to)) / float64(n.opts.Latency)))
}

// path identifies one direction of a link. Each path has random draws of its own.
type path struct {
	pair uint64 // dialling and dialled host
	dial uint64 // number of the dial, and the direction
}

func (l *link) path(side uint8) path {
	return pathOf(l.ends[0].host, l.ends[1].host, l.dial, side)
}

func pathOf(from, to int32, dial uint32, side uint8) path {
	return path{pair: uint64(from)<<32 | uint64(to), dial: uint64(dial)<<1 | uint64(side)}
}

// latency draws the latency of the k-th frame of a path around the given mean. The result is the
// same to the last bit on every machine: log2 and exp2 replace functions of package math that may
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

// resent draws how many times the k-th frame of a path is lost before it arrives.
func (n *Net) resent(p path, k uint32) (times int64) {
	for times < maxResent && chance(Hash(n.opts.Seed, saltLoss, p.pair, p.dial, uint64(k), uint64(times)), n.opts.Loss) {
		times++
	}
	return times
}

const (
	maxResent  = 64 // maximum number of losses of one frame
	resendTime = 4  // delay of a retransmission, in mean latencies
)

// dropped draws whether the k-th frame of a path, a datagram, is lost.
func (n *Net) dropped(p path, k uint32) bool {
	return chance(Hash(n.opts.Seed, saltDatagram, p.pair, p.dial, uint64(k)), n.opts.DatagramLoss)
}

// chance turns the random number h into true with the given probability.
func chance(h uint64, probability float64) bool { return h>>11 < uint64(probability*(1<<53)) }

// logNormal draws log-normally distributed factors with mean 1.
type logNormal struct {
	sigma float64     // standard deviation of the logarithm to base 2
	shift float64     // mean of that logarithm
	roots [33]float64 // 2 to the power of 1, 1/2, 1/4, 1/8, ...
}

// newLogNormal returns a source of factors with the given standard deviation.
func newLogNormal(deviation float64) *logNormal {
	square := min(1+float64(deviation*deviation), 1<<20)
	variance := math.Ln2 * (float64(log2(uint64(square*(1<<40))))/(1<<32) - 40) // of the natural logarithm
	l := &logNormal{sigma: math.Sqrt(variance) * math.Log2E, shift: -variance / 2 * math.Log2E}
	l.roots[0] = 2
	for i := 1; i < len(l.roots); i++ {
		l.roots[i] = math.Sqrt(l.roots[i-1])
	}
	return l
}

// factor draws the factor for the k-th frame of a path, by the polar method.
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

// log2 returns the logarithm of h to base 2, times 1<<32. h must not be 0.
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

// The purposes of random numbers, hashed right after the seed. Drivers use other values.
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

// Mix folds v into h.
func Mix(h, v uint64) uint64 {
	hi, lo := bits.Mul64(h^0x9e3779b97f4a7c15, v^0xe7037ed1a0b428db)
	return hi ^ lo ^ h<<1
}

// Hash returns a random number derived from the seed and words, which say what it is for. So every host, link
// and frame has its own source of randomness, and one more draw in one place changes no other draw.
func Hash(seed uint64, words ...uint64) uint64 {
	h := Mix(seed, 0x8ebc6af09c88c6e3)
	for _, w := range words {
		h = Mix(h, w)
	}
	h ^= h >> 32
	h *= 0xd6e8feb86659fd93
	return h ^ h>>29
}

// Below turns the random number h into a number from 0 to n-1.
func Below(h uint64, n int64) int64 {
	hi, _ := bits.Mul64(h, uint64(n))
	return int64(hi)
}

// MixBytes folds a string or its bytes into h.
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

// NameKey returns the key of the n-th task with this name.
func NameKey(name string, n uint64) uint64 { return Mix(MixBytes(0, name), n) }
