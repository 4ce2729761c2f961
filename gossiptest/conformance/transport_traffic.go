package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// noise is a buffer of incompressible data. Test cases use slices of it as frames and values, which is cheaper than
// generating each of them.
type noise []byte

const noiseOffsets = 65521 // a prime, so that all offsets occur

// newNoise returns noise for pieces of up to size bytes.
func newNoise(size int) noise {
	n := make(noise, size+noiseOffsets)
	rand.NewChaCha8([32]byte{}).Read(n)
	return n
}

// piece returns size bytes that depend on number. The caller must not modify them.
func (n noise) piece(number, size int) []byte {
	at := number % noiseOffsets * 251 % noiseOffsets
	return n[at : at+size : at+size]
}

// A stream is a sequence of frames in one direction of a link, whose length the sender decides as it goes.
type stream struct {
	frame func(i int) []byte
	more  func(i int) bool // reports whether to send frame i, and may delay it
	hold  func(i int)      // if not nil, is called between receiving frame i and checking it
}

// run sends the frames and checks that they arrive.
func (s stream) run(way direction) error {
	last := func(i int) []byte { return fmt.Appendf(nil, "the end, after %d frames", i) }
	return concurrently(func() error {
		for i := 0; ; i++ {
			more, f := s.more(i), []byte(nil)
			if more {
				f = s.frame(i)
			} else {
				f = last(i)
			}
			if err := way.from.Send(f); err != nil {
				return fmt.Errorf("Link.Send of frame %d, %d bytes: %w", i, len(f), err)
			} else if !more {
				return nil
			}
		}
	}, func() error {
		for i := 0; ; i++ {
			f, err := way.to.Recv()
			if err != nil {
				return fmt.Errorf("Link.Recv of frame %d: %w", i, err)
			}
			if s.hold != nil {
				s.hold(i)
			}
			if want := s.frame(i); !bytes.Equal(f, want) {
				if bytes.Equal(f, last(i)) {
					return nil
				}
				return sameFrame(fmt.Sprintf("frame %d", i), f, want)
			}
		}
	})
}

// runBothWays runs the stream in both directions of a link concurrently.
func (s stream) runBothWays(d, a transport.Link) error {
	return concurrently(func() error { return s.run(direction{d, a}) }, func() error { return s.run(direction{a, d}) })
}

// trySizes sends the sizes and contents at which framing, buffering, escaping and compression go wrong.
func trySizes(ctx context.Context, tr *transportTrial) {
	d, a := tr.pair(ctx, 0, 1)
	data := newNoise(scaled(4<<20+1, 1<<17))
	var frames [][]byte
	for size := 1; size <= minFrameLimit; size *= 2 {
		frames = append(frames, data.piece(size, size-1), data.piece(size, size), data.piece(size, min(size+1, minFrameLimit)))
	}
	for _, text := range []string{"\x00", "\xff", "\n", "\r\n", " ", "\\", "\x1f\x8b\x08", "ping", "PING", "pong"} {
		f := []byte(text)
		frames = append(frames, f, f, bytes.Repeat(f, minFrameLimit/len(f)))
	}
	for b := range 256 {
		frames = append(frames, []byte{byte(b)})
	}
	for size := 1 << 10; size <= minFrameLimit; size *= 2 {
		for header := range scaled(32, 0) { // the frame and its header fill a buffer exactly
			frames = append(frames, data.piece(header, size-header))
		}
	}
	for size := range scaled(2100, 0) {
		frames = append(frames, data.piece(size, size))
	}
	for size := 3000; size < minFrameLimit; size += scaled(1000, minFrameLimit) {
		frames = append(frames, data.piece(size, size))
	}

	hasTime := tr.budget(2 * time.Second)
	tr.must(stream{
		frame: func(i int) []byte { return frames[i%len(frames)] },
		more:  func(i int) bool { return i < len(frames) && hasTime() },
	}.runBothWays(d, a))

	// Alone, a frame has no successor that would flush it.
	hasTime = tr.budget(time.Second)
	for i := 0; i < min(len(frames), scaled(700, 81)) && hasTime(); i++ {
		way := bothWays(d, a)[i%2]
		tr.must(within(tr.patience(), fmt.Sprintf("the delivery of a single frame of %d bytes", len(frames[i])),
			func() error { return pass(way.from, way.to, frames[i]) }))
	}

	// A node sends larger frames too. Unless the limit is known, Send may reject them, but must not lose them.
	limit := max(tr.harness.MaxFrame, transport.MaxFrame(tr.ts[0]))
	hasTime = tr.budget(2 * time.Second)
	for _, size := range []int{1<<16 + 1, 1 << 17, 1 << 18, 1 << 20, 1<<20 + 1, 4<<20 + 1} {
		if size > len(data)-noiseOffsets || limit > 0 && size > limit || !hasTime() {
			break
		}
		for _, way := range bothWays(d, a) {
			f, after := data.piece(size, size), []byte("after")
			tr.must(concurrently(func() error {
				if err := sendFrames(way.from, f); err != nil && (limit > 0 || !errors.Is(err, transport.ErrFrameTooLarge)) {
					return err
				} else if err != nil {
					return sendFrames(way.from, []byte("rejected"), after)
				}
				return sendFrames(way.from, after)
			}, func() error {
				got, err := recvFrame(way.to, 0, size)
				if err == nil && string(got) != "rejected" {
					err = sameFrame("a large frame", got, f)
				}
				if err != nil {
					return err
				}
				return recvFrames(way.to, after)
			}))
		}
	}
}

// block floods l until Send blocks. The result of the flood arrives when the link closes.
func (tr *transportTrial) block(ctx context.Context, l transport.Link) <-chan error {
	flooding := background(func() error { return flood(l, nil) })
	tr.waitStalled(ctx)
	return flooding
}

// waitStalled waits until no call has returned for a tick. That is more reliable than waitIdle for a flood, because a Send that
// waits for the reply of a broker looks idle.
func (tr *transportTrial) waitStalled(ctx context.Context) {
	for seen := -1; seen != tr.progress.count() && sleep(ctx, tick); tr.waitIdle(ctx) {
		seen = tr.progress.count()
	}
}

// tryDuplex checks that a blocked Send delays neither the opposite direction nor Peer.
func tryDuplex(ctx context.Context, tr *transportTrial) {
	for k := range 2 {
		way := bothWays(tr.pair(ctx, 0, 1))[k]
		tr.block(ctx, way.from)
		way.from.Peer()
		tr.mustAfter("while a Send in the other direction is blocked", pass(way.to, way.from, testFrame(0, 10), testFrame(1, 1000)))
	}
}

func tryCloseDoesNotWait(ctx context.Context, tr *transportTrial) {
	for k := range 4 {
		way, what := bothWays(tr.pair(ctx, 0, 1))[k%2], "Close of a link whose peer does not call Recv"
		if k >= 2 {
			tr.block(ctx, way.from)
			what = "Close of a link whose Send is blocked"
		}
		tr.must(within(promptly, what, way.from.Close))
	}
}

// tryParallelLinks keeps several links busy, which exposes buffers and state that they share by mistake.
func tryParallelLinks(ctx context.Context, tr *transportTrial) {
	data, sizes := newNoise(minFrameLimit), []int{10, 300, 5000, 1, 40000, 70, 1500, minFrameLimit, 0}
	var fs []func() error
	var hasTime func() bool
	for k := range 6 {
		d, a := tr.pair(ctx, k%3, (k+1+k/3)%3)
		fs = append(fs, func() error {
			return stream{
				frame: func(i int) []byte { return data.piece(i*6+k, sizes[(i+k)%len(sizes)]) },
				more:  func(i int) bool { return i < scaled(300, 20) && hasTime() },
				hold:  func(int) { runtime.Gosched() },
			}.runBothWays(d, a)
		})
	}
	hasTime = tr.budget(2 * time.Second)
	tr.mustAfter("with six busy links", concurrently(fs...))
}

// tryVolume sends more frames than a 16-bit counter holds, and more bytes than the usual limits on a request.
func tryVolume(ctx context.Context, tr *transportTrial) {
	d, a := tr.pair(ctx, 0, 1)
	data := newNoise(minFrameLimit)
	checkLeaks := tr.watchLeaks(ctx, bufferRule, minFrameLimit/4)
	const large = 2100
	for _, load := range []struct {
		frames, size int
		ways         []direction
	}{{70_000, 9, bothWays(d, a)[:1]}, {large, minFrameLimit, bothWays(d, a)}} {
		what, hasTime := fmt.Sprintf("%d frames of %d bytes", load.frames, load.size), tr.budget(4*time.Second)
		s := stream{
			frame: func(i int) []byte { return data.piece(i, load.size) },
			more:  func(i int) bool { return i < load.frames && hasTime() },
		}
		var fs []func() error
		for _, way := range load.ways {
			fs = append(fs, func() error { return s.run(way) })
		}
		tr.mustAfter("sending "+what, concurrently(fs...))
		if !hasTime() {
			tr.notChecked("some of " + what + ", because " + outOfTime)
		}
	}
	checkLeaks(large, "large frames in each direction")
	tr.must(exchange(d, a))
}
