package search

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// FromBytes turns arbitrary bytes into a valid schedule, for fuzzing. The schedule runs 3 to 8 nodes for 15
// seconds. The first two bytes select the cluster size, the seed, how many nodes have two parents, and whether
// nodes persist their entries. Each following group of five bytes adds a fault or a write, up to a total of 40.
func FromBytes(data []byte) Schedule {
	s := Schedule{Nodes: 3, For: 15 * time.Second}
	if len(data) >= 2 {
		s.Nodes += int(data[0] % 6)
		s.Seed = uint64(data[1])
		s.Doubled = int(data[0]/64) * s.Nodes / 3
		s.KeepInfos = data[0]/32%2 == 1
		data = data[2:]
	}
	for n := 0; len(data) >= 5 && n < 40; n++ {
		s.add(time.Duration(n)*time.Microsecond, data[:5])
		data = data[5:]
	}
	return s
}

// add appends the fault or write that the five bytes in b encode: kind, time, nodes, duration or key, and amount.
// timeOffset is added to the event's time, and must differ in each call so that no two events coincide. Otherwise a
// node could start twice at the same instant.
func (s *Schedule) add(timeOffset time.Duration, b []byte) {
	at := time.Duration(b[1])*s.For/256 + timeOffset
	var in []int
	for n := range s.Nodes {
		if b[2]>>n&1 != 0 {
			in = append(in, n)
		}
	}
	if in == nil {
		in = []int{int(b[1]) % s.Nodes}
	}
	n := int(b[0]) % (len(kinds) + 8)
	if n >= len(kinds) {
		w := Write{At: at, Node: int(b[2]) % s.Nodes, Key: fmt.Sprint("k", b[3]%4), Delete: b[4]%4 == 3}
		if !w.Delete {
			w.TTL = time.Duration(b[4]) * 50 * time.Millisecond
			if b[4]%4 == 1 {
				w.Age = time.Duration(b[3]) * 10 * time.Millisecond
			}
		}
		s.Writes = append(s.Writes, w)
		return
	}
	f := fault.Fault{Kind: kinds[n], At: at, For: time.Duration(b[3]) * s.For / 256, Nodes: in}
	switch f.Kind {
	case fault.OneWay:
		for n := range s.Nodes {
			if b[4]>>n&1 != 0 {
				f.To = append(f.To, n)
			}
		}
		if f.To == nil {
			f.To = []int{int(b[3]) % s.Nodes}
		}
	case fault.Loss, fault.Datagrams:
		f.Amount, f.Nodes = float64(b[4]%50)/100, nil
	case fault.Slow:
		f.Amount = float64(1 + b[4]%16)
	case fault.Clock:
		f.Amount = float64(int8(b[4])) / 50
	}
	if f.Kind == fault.Restart {
		f.For = 0
	}
	s.Faults = append(s.Faults, f)
}
