package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// size is the value of a flag: a number of bytes, such as 4MiB. MB and M mean the same as MiB.
type size int

var _ pflag.Value = (*size)(nil)

func (s *size) Set(text string) error {
	number := strings.TrimRight(strings.ToUpper(text), "IB ")
	unit := 1
	for i, letter := range "KMG" {
		if rest, ok := strings.CutSuffix(number, string(letter)); ok {
			number, unit = rest, 1<<(10*(i+1))
		}
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if bytes := n * float64(unit); err == nil && bytes >= 0 && bytes <= math.MaxInt32 {
		*s = size(bytes)
		return nil
	}
	return fmt.Errorf("%q is no size: write one such as 512KiB or 4MiB", text)
}

func (s *size) String() string { return strconv.Itoa(int(*s)) }

func (s *size) Type() string { return "size" }

// count is the value of a flag: a whole number. Zeros before it do not make it octal.
type count int

var _ pflag.Value = (*count)(nil)

func (c *count) Set(text string) error {
	n, err := strconv.ParseInt(text, 10, strconv.IntSize)
	if err != nil {
		n, err = strconv.ParseInt(text, 0, strconv.IntSize) // such as 1_000
	}
	*c = count(n)
	return err
}

func (c *count) String() string { return strconv.Itoa(int(*c)) }

func (c *count) Type() string { return "int" }

// limits returns those of the node, with frames and queues that hold its largest info.
func (s *settings) limits() gossip.Limits {
	l := gossip.Limits{Infos: int(s.maxKeys), Value: int(s.maxValue), Tombstones: int(s.maxTombstones)}
	if l.Infos > 0 {
		l.Origins = max(1<<16, l.Infos) // the default, unless each key may be that of another start
	}
	if frame := l.Value + frameRest; frame > 2<<20 {
		l.Frame, l.CommandBytes = frame, max(64<<20, 4*frame)
	}
	return l
}

// frameRest is the room in a frame beside the value of an info: for the key, and for what each frame has.
const frameRest = 16 << 10

// maxFrame returns the largest frame that the transport carries.
func (s *settings) maxFrame() int {
	return max(streamtransport.DefaultMaxFrame, int(s.maxValue)+frameRest)
}
