package conformance

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/grapevine-go/grapevine/transport"
)

func tryFrames(ctx context.Context, tr *transportTrial) {
	d, a := tr.plainPair(ctx, 0, 1)
	sizes := []int{0, 1, 1 << 16, 0, 0, 2, 1000, 1<<14 + 1, 1, 1<<16 - 1}
	var there, back [][]byte
	for i := range 4 * len(sizes) {
		there = append(there, testFrame(i, sizes[i%len(sizes)]))
		back = append(back, testFrame(-i, sizes[i%len(sizes)]))
	}
	tr.must(concurrently(
		func() error { return sendFrames(d, cloneFrames(there)...) },
		func() error { return sendFrames(a, cloneFrames(back)...) },
		func() error { return recvFrames(a, there...) },
		func() error { return recvFrames(d, back...) },
	))
	tr.must(exchange(d, a))
}

func trySharedFrame(ctx context.Context, tr *transportTrial) {
	var dialed, accepted []transport.Link
	for _, far := range []int{1, 2, 1} {
		d, a := tr.plainPair(ctx, 0, far)
		dialed, accepted = append(dialed, d), append(accepted, a)
	}
	tr.under(intactRule, func() { // links that mix up separate frames would also fail with a shared one
		var fs []func() error
		for i := range dialed {
			fs = append(fs, func() error { return pass(dialed[i], accepted[i], testFrame(i, 1<<10)) })
		}
		tr.mustAfter("with several links", concurrently(fs...))
	})
	for _, size := range []int{1, 1 << 10, 1 << 16} {
		want, shared := testFrame(size, size+100), testFrame(size, size+100)
		var fs []func() error
		for i := range dialed {
			fs = append(fs,
				func() error { return sendFrames(dialed[i], shared[:size], shared[:size]) },
				func() error { return recvFrames(accepted[i], want[:size], want[:size]) })
		}
		tr.mustAfter("with one frame sent on several links", concurrently(fs...))
		tr.must(sameFrame("after Send, the frame", shared[:size], want[:size]))
		tr.must(sameFrame("after Send, the spare capacity of the frame", shared[size:], want[size:]))
	}
}

// skipUnless skips the case unless one end of a link implements I.
func skipUnless[I transport.Link](tr *transportTrial, dialed, accepted transport.Link) {
	_, isDialed := bareLink(dialed).(I)
	if _, isAccepted := bareLink(accepted).(I); !isDialed && !isAccepted {
		tr.doesNotApply(fmt.Sprint("the links do not implement ", reflect.TypeFor[I]()))
	}
}

// tryReusedFrame checks that a link that implements transport.Copier does not retain frames. It sends many frames
// from one buffer while the receiver is not yet reading.
func tryReusedFrame(ctx context.Context, tr *transportTrial) {
	d, a := tr.pair(ctx, 0, 1)
	skipUnless[transport.Copier](tr, d, a)
	for _, size := range []int{1, 1 << 10, 1 << 16, min(tr.harness.MaxFrame, 1<<20)} {
		for _, ends := range bothWays(d, a) {
			if _, ok := bareLink(ends.from).(transport.Copier); !ok {
				continue
			}
			var want [][]byte
			for i := range 16 {
				want = append(want, testFrame(i, size))
			}
			sent := background(func() error {
				frame := make([]byte, size)
				for _, w := range want {
					copy(frame, w)
					if err := sendFrames(ends.from, frame); err != nil {
						return err
					}
					clear(frame)
				}
				return nil
			})
			tr.waitIdle(ctx) // let the frames get as far as they can without a Recv
			tr.mustAfter("sending frames from one buffer on a link that is a Copier", concurrently(
				func() error { return <-sent },
				func() error { return recvFrames(ends.to, want...) },
			))
		}
	}
}

// tryBatch checks a link that implements transport.Batcher.
func tryBatch(ctx context.Context, tr *transportTrial) {
	var want [][]byte
	for i, size := range []int{1, 0, 1000, 1 << 16, 0, 2, 1<<16 - 1, 3} {
		want = append(want, testFrame(i, size))
	}
	for k := range 2 {
		ends := bothWays(tr.pair(ctx, 0, 1))[k]
		skipUnless[transport.Batcher](tr, ends.from, ends.to)
		b, ok := bareLink(ends.from).(transport.Batcher)
		if !ok {
			continue
		}
		_, copies := b.(transport.Copier)
		send := func(frames ...[]byte) error {
			var batch [][]byte
			for _, frame := range frames {
				batch = append(batch, slices.Clone(frame))
			}
			err := b.SendBatch(batch)
			for i := range batch { // a caller may reuse this memory
				if copies && err == nil {
					clear(batch[i])
				}
				batch[i] = nil
			}
			return err
		}
		tr.mustAfter("with SendBatch and Send in turn", concurrently(
			func() error {
				return errors.Join(send(want[:5]...), sendFrames(ends.from, want[5]), send(), send(want[6:]...))
			},
			func() error { return recvFrames(ends.to, want...) },
		))
		if limit := tr.harness.MaxFrame; limit > 0 {
			tr.mustAfter("with an oversized frame in the middle of a batch", concurrently(
				func() error {
					err := send(want[0], make([]byte, limit+1), want[5])
					if !errors.Is(err, transport.ErrFrameTooLarge) || errors.Is(err, transport.ErrClosed) {
						return fmt.Errorf("SendBatch returned error %v, want one that wraps ErrFrameTooLarge and not ErrClosed", err)
					}
					return send(want[2])
				},
				func() error { return recvFrames(ends.to, want[0], want[2]) },
			))
		}
		tr.must(closeAll(ends.from))
		if err := send(want[0]); !errors.Is(err, transport.ErrClosed) {
			tr.fatalf("after Close, SendBatch returned error %v, want one that wraps ErrClosed", err)
		}
	}
}

// tryHeldFrame checks that the frame returned by the last Recv stays intact while more frames arrive, while the
// same end sends, and after Close.
func tryHeldFrame(ctx context.Context, tr *transportTrial) {
	for _, size := range []int{100, 1 << 16} {
		for k := range 2 {
			ends := bothWays(tr.pair(ctx, 0, 1))[k]
			from, to := ends.from, ends.to
			var frames [][]byte
			for i := range 4 {
				frames = append(frames, testFrame(i, size))
			}
			var held []byte
			tr.must(concurrently(
				func() error { return sendFrames(from, frames[0]) },
				func() (err error) { held, err = recvFrame(to, 0, size); return err },
			))
			tr.must(sameFrame("the frame received", held, frames[0]))
			sent := background(func() error { return sendFrames(from, frames[1:]...) })
			tr.waitIdle(ctx) // let the other frames get as far as they can without a Recv
			tr.must(sameFrame("after more frames arrived, the frame received", held, frames[0]))
			tr.must(pass(to, from, frames[1]))
			tr.must(sameFrame("after a Send at the same end, the frame received", held, frames[0]))

			tr.must(recvFrames(to, frames[1:3]...))
			held, err := recvFrame(to, 3, size)
			tr.must(err, <-sent, closeAll(to, from))
			tr.waitIdle(ctx)
			tr.must(sameFrame("after Close, the frame received", held, frames[3]))
		}
	}
}

func tryFrameLimit(ctx context.Context, tr *transportTrial) {
	d, a := tr.pair(ctx, 0, 1)
	limit := tr.harness.MaxFrame
	tr.under("Each transport chooses and documents a maximum frame size.", func() {
		for _, ends := range bothWays(d, a) {
			tr.mustAfter("with a frame of the harness's MaxFrame", pass(ends.from, ends.to, testFrame(7, limit)))
		}
	})
	for _, ends := range bothWays(d, a) {
		err := ends.from.Send(make([]byte, limit+1))
		if !errors.Is(err, transport.ErrFrameTooLarge) || errors.Is(err, transport.ErrClosed) {
			tr.fatalf("Send of %d bytes returned error %v, want one that wraps ErrFrameTooLarge and not ErrClosed", limit+1, err)
		}
		for _, size := range []int{3, limit} {
			tr.mustAfter(fmt.Sprintf("after a Send of %d bytes", limit+1), concurrently(
				func() error { return sendFrames(ends.from, testFrame(7, size)) },
				func() error { return recvFrames(ends.to, testFrame(7, size)) }))
		}
	}
	tr.must(exchange(d, a))
}

// tryReportedLimit checks that a transport that reports a maximum frame size can carry a frame of that size.
func tryReportedLimit(ctx context.Context, tr *transportTrial) {
	const enough = 64 << 20 // a larger test frame would use too much memory
	if !slices.ContainsFunc(tr.ts, func(t transport.Transport) bool { return transport.MaxFrame(t) != 0 }) {
		tr.doesNotApply("the transport does not report its limit with transport.FrameLimiter")
	}
	d, a := tr.pair(ctx, 0, 1)
	for i, t := range tr.ts {
		said, limit := transport.MaxFrame(t), tr.harness.MaxFrame
		what := fmt.Sprintf("MaxFrame of transport %d returned %d", i, said)
		switch {
		case said == 0:
			continue
		case said < minFrameLimit:
			tr.fatalf("%s, want at least %d", what, minFrameLimit)
		case limit > 0 && said != limit:
			tr.fatalf("%s, but the harness's MaxFrame is %d", what, limit)
		}
		for _, ends := range bothWays(d, a) {
			tr.mustAfter(what, pass(ends.from, ends.to, testFrame(i, min(said, enough))))
		}
	}
}

func tryBackPressure(ctx context.Context, tr *transportTrial) {
	d, a := tr.pair(ctx, 0, 1)
	for _, ends := range bothWays(d, a) {
		stop := make(chan struct{})
		flooding := background(func() error { return flood(ends.from, stop) })
		tr.waitStalled(ctx)
		close(stop)
		last := testFrame(0, 1)
		tr.mustAfter("after a flood of frames that the peer did not receive", concurrently(
			func() error {
				if err := <-flooding; err != nil {
					return err
				}
				return sendFrames(ends.from, last)
			},
			func() error {
				for {
					f, err := ends.to.Recv()
					if err != nil || len(f) == len(last) {
						return err
					}
					if err := sameFrame("a frame delayed by back pressure", f, testFrame(0, floodFrameSize)); err != nil {
						return err
					}
				}
			},
		))
	}
	tr.must(exchange(d, a))
}

func trySlowLink(ctx context.Context, tr *transportTrial) {
	slow, slowEnd := tr.pair(ctx, 0, 1)
	d, a := tr.pair(ctx, 0, 1)
	stop := make(chan struct{})
	var floods []<-chan error
	for _, l := range []transport.Link{slow, slowEnd} {
		floods = append(floods, background(func() error { return flood(l, stop) }))
	}
	tr.waitIdle(ctx)
	tr.mustAfter("while another link is stalled", exchange(d, a))
	d, a = tr.pair(ctx, 1, 0)
	tr.mustAfter("on a link opened while another link is stalled", exchange(d, a))
	close(stop)
	tr.must(closeAll(slow, slowEnd))
	for _, f := range floods {
		if err := <-f; !errors.Is(err, transport.ErrClosed) {
			tr.must(err)
		}
	}
	tr.must(exchange(d, a))
}

// endNames holds the names that error messages use for the two link ends returned by transportTrial.pair.
var endNames = []string{"the dialing end", "the accepting end"}

// wantEnded checks that Recv and Send on a closed link keep returning ErrClosed. The end argument names the link's
// end in errors.
func wantEnded(end string, l transport.Link) error {
	for range 2 {
		f, err := l.Recv()
		if err == nil {
			return fmt.Errorf("Link.Recv at %s, after the link was closed, returned a frame of %d bytes", end, len(f))
		}
		if err := wantClosed("Recv at "+end, err); err != nil {
			return err
		}
		if err := wantClosed("Send at "+end, l.Send([]byte("too late"))); err != nil {
			return err
		}
	}
	return nil
}

// closeBlocked closes the end with the given index, while calls on the link are blocked.
func (tr *transportTrial) closeBlocked(ends []transport.Link, closer int) {
	tr.under(promptCloseRule, func() { tr.mustAfter("at "+endNames[closer], closeAll(ends[closer])) })
}

func tryCloseRecv(ctx context.Context, tr *transportTrial) {
	for closer := range 2 {
		d, a := tr.pair(ctx, 0, 1)
		ends := []transport.Link{d, a}
		var receiving []<-chan error
		for _, l := range ends {
			receiving = append(receiving, background(func() error { _, err := l.Recv(); return err }))
		}
		tr.waitIdle(ctx)
		tr.closeBlocked(ends, closer)
		for i, r := range receiving {
			tr.must(wantClosed(fmt.Sprintf("Recv at %s, after Close at %s,", endNames[i], endNames[closer]), <-r))
			tr.under(endedRule, func() { tr.must(wantEnded(endNames[i], ends[i])) })
		}
	}
}

func tryCloseSend(ctx context.Context, tr *transportTrial) {
	for sender := range 2 {
		for closer := range 2 {
			d, a := tr.pair(ctx, 0, 1)
			ends := []transport.Link{d, a}
			flooding := background(func() error { return flood(ends[sender], nil) })
			tr.waitIdle(ctx)
			tr.closeBlocked(ends, closer)
			call := fmt.Sprintf("Send at %s, after Close at %s,", endNames[sender], endNames[closer])
			tr.must(wantClosed(call, <-flooding))
			tr.under("After Send returns ErrClosed, every later Send must do so too", func() {
				tr.must(wantClosed(call, ends[sender].Send(nil)))
			})
		}
	}
}

func tryClosedLink(ctx context.Context, tr *transportTrial) {
	for closer := range 2 {
		ends := bothWays(tr.pair(ctx, 0, 1))[closer]
		near, far := ends.from, ends.to
		sent := background(func() error { return sendFrames(far, testFrame(0, 9), testFrame(1, 9), testFrame(2, 9)) })
		tr.must(recvFrames(near, testFrame(0, 9)))
		tr.waitIdle(ctx) // let the other frames queue up at the receiver
		tr.must(closeAll(near))
		tr.must(wantEnded("the end that was closed", near))
		if err := <-sent; !errors.Is(err, transport.ErrClosed) {
			tr.must(err)
		}
		if _, err := far.Recv(); err == nil {
			tr.fatalf("at the end that was closed, Send sent a frame")
		}
		tr.under(endedRule, func() { tr.must(wantEnded("the far end", far)) })
	}
}

// tryCloseAnyTime calls Peer and Close concurrently while Send and Recv are running at both ends of a link.
func tryCloseAnyTime(ctx context.Context, tr *transportTrial) {
	const repeatRule = "Every call after the first must do nothing and return nil."
	d, a := tr.pair(ctx, 0, 1)
	tr.must(closeAll(d, a))
	tr.mustFollow(repeatRule, "on a repeated call", closeAll(d, a))

	d, a = tr.pair(ctx, 0, 1)
	var busy sync.WaitGroup // done once frames have arrived at both ends
	busy.Add(2)
	var calls []func() error
	for _, l := range []transport.Link{d, a} {
		closing := func() error {
			busy.Wait()
			l.Peer()
			defer l.Peer()
			return breaks(tr.cited(), closeAll(l)) // the calls have succeeded one at a time
		}
		calls = append(calls, closing, closing,
			func() error { return wantClosed("Send", sendNumbers(l)) },
			func() error { return wantClosed("Recv", recvNumbers(l, busy.Done)) })
	}
	tr.must(concurrently(calls...))
	tr.mustFollow(repeatRule, "on a repeated call", closeAll(d, a))
	tr.must(wantEnded(endNames[0], d), wantEnded(endNames[1], a))
}

// sendNumbers sends numbered frames until Send returns an error.
func sendNumbers(l transport.Link) error {
	for n := uint64(0); ; n++ {
		if err := l.Send(binary.BigEndian.AppendUint64(nil, n)); err != nil {
			return err
		}
	}
}

// recvNumbers receives and checks the frames sent by sendNumbers until Recv fails. After a few frames have arrived,
// it calls onStarted once.
func recvNumbers(l transport.Link, onStarted func()) error {
	for n := uint64(0); ; n++ {
		f, err := l.Recv()
		if err != nil {
			return err
		}
		if err := sameFrame(fmt.Sprintf("frame %d", n), f, binary.BigEndian.AppendUint64(nil, n)); err != nil {
			return err
		}
		if n == 10 {
			onStarted()
		}
	}
}
