package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// TransportHarness describes how to test an implementation of [transport.Transport].
type TransportHarness struct {
	// New returns n new transports that can dial each other, each with a different address. It is
	// called on the goroutine of the test, once for each case. It must close what it opens by
	// t.Cleanup; the case may have closed the transports before. The goroutines that New starts
	// count as the transports' own: they must end when the transports are closed.
	New func(t *testing.T, n int) []transport.Transport

	// MaxFrame is the maximum size of a frame in bytes. Zero skips the case frame-limit.
	MaxFrame int

	// Silent is an address where nobody answers, so that a Dial continues until its context ends.
	// The zero Addr skips the case dial-silent, which finds many errors of Dial. For a transport
	// with a handshake, use the address of a socket that listens but never sends anything. If Dial
	// returns as soon as the connection is open, give the transport an option for the function that
	// connects, and set it to one that waits for its context.
	Silent transport.Addr

	// Links is the number of links that the case many-links opens between two transports at the same time.
	// Zero means 1,000. Use fewer if each link needs a resource that is scarce on the test machine.
	Links int

	// Timeout is the time after which a case counts as hanging. Zero means a minute. It only turns
	// a hang into a failure that shows where it is, so it may be generous: no case waits for it.
	// TestTransport reduces it to the case's share of the test's remaining time (go test -timeout),
	// so that every case is reported even if all hang.
	Timeout time.Duration
}

// TransportCase is a rule of package transport's contract, with a test that checks it.
type TransportCase struct {
	Name string // lower case, with hyphens
	Rule string // the sentence of the contract, as quoted from a comment of package transport

	nodes int // number of transports
	run   func(ctx context.Context, tr *transportTrial)
}

// TestTransport checks an implementation of [transport.Transport], and of its links, against the contract of
// package transport. Each of [TransportCases] is a subtest, whose failure quotes the broken rule.
//
//	func TestContract(t *testing.T) {
//		conformance.TestTransport(t, conformance.TransportHarness{
//			New: func(t *testing.T, n int) []transport.Transport {
//				ts := make([]transport.Transport, n)
//				for i := range ts {
//					tr, err := mytransport.Listen("127.0.0.1:0", nil)
//					if err != nil {
//						t.Fatal(err)
//					}
//					t.Cleanup(func() { tr.Close() })
//					ts[i] = tr
//				}
//				return ts
//			},
//			MaxFrame: mytransport.DefaultMaxFrame,
//			Silent:   silent, // see TransportHarness: without it, a case is skipped
//		})
//	}
//
// Run it with -race to find links that write into a frame. No case of any suite sleeps, or depends on the
// speed of the plug-in or the machine. A case that hangs is abandoned once nothing has happened for a few
// seconds, at the latest after the harness's Timeout. Then the stacks of its goroutines are printed, which
// show the calls that do not return. If Close hangs as well, so does the test, and go test shows no log. The
// rule is then printed to standard error.
//
// To identify the transport's goroutines, the cases give theirs a label (package runtime/pprof), and set
// tracebacklabels=1 in the GODEBUG variable of the process. They miss goroutines whose labels the transport
// replaces.
func TestTransport(t *testing.T, h TransportHarness) {
	runSuite(t, &h.Timeout, TransportCases(h), func(c TransportCase) string { return c.Name },
		func(t *testing.T, c TransportCase) error { return c.Run(t, h) })
}

// Run runs the case. It returns nil if the transport kept the rule, or an error that describes how it was
// broken. t is only used by the harness, which alone can make it fail. It may be nil if the harness does not
// need it. Most tests should use TestTransport. Use Run for single cases, or to run each case in a
// testing/synctest bubble, where a hang is detected at once, without the Timeout.
func (c TransportCase) Run(t *testing.T, h TransportHarness) error {
	tr := &transportTrial{trial: newTrial(), harness: h}
	err := tr.try(c.Name, c.Rule, h.Timeout,
		func() {
			tr.ts = h.New(t, c.nodes)
			tr.watchRefusals()
		},
		func(ctx context.Context) { c.run(ctx, tr) })
	return tr.addRefusal(err)
}

// TransportCases returns the cases that h supports: all except those whose field of h is zero.
func TransportCases(h TransportHarness) []TransportCase {
	cases := []TransportCase{
		{"frames", "It arrives as one frame, with the bytes it was sent with, once, and behind all frames " +
			"that were sent before it in the same direction.", 2, tryFrames},
		{"shared-frame", "From the call on, nobody changes the bytes of frame: neither the caller nor the " +
			"link, nor whoever receives them.", 3, trySharedFrame},
		{"reused-frame", "Copier is a Link that keeps nothing of a frame once Send has returned nil.",
			2, tryReusedFrame},
		{"held-frame", "It stays as it is until the next Recv on this link is called, even if the link " +
			"ends meanwhile; after that the link may use the memory again.", 2, tryHeldFrame},
		{"frame-limit", "An error wrapping ErrFrameTooLarge, and not ErrClosed: frame is larger than the " +
			"limit. Nothing of it goes out, and the link is as it was before the call.", 2, tryFrameLimit},
		{"said-limit", "MaxFrame returns the size of the largest frame that the links carry, both ways, in " +
			"bytes. That is at least 65,536; 0 means that the limit is not known.", 2, tryReportedLimit},
		{"back-pressure", "A link bounds what it holds of frames that the far end has not received: above " +
			"that bound Send blocks, until the far end receives or the link ends.", 2, tryBackPressure},
		{"slow-link", "Links are independent, also those between the same two transports: one whose far " +
			"end does not read delays no other.", 2, trySlowLink},
		{"close-unblocks-recv", "Recv waits for the next frame. Close, at either end or of either " +
			"transport, unblocks it.", 2, tryCloseRecv},
		{"close-unblocks-send", "Close, at either end or of either transport, unblocks it.", 2, tryCloseSend},
		{"closed-link", "At an end where Close has returned, Send sends nothing and Recv returns no frame: " +
			"both return ErrClosed at once.", 2, tryClosedLink},
		{"close-any-time", "Peer and Close may be called at any time and from any number of goroutines.",
			2, tryCloseAnyTime},
		{"addresses", "It is not the zero Addr, does not block, and returns the same at any time, after " +
			"Close too.", 3, tryAddresses},
		{"dial-context", "nil and an error wrapping ctx.Err(): ctx ended, before the call or during it. A " +
			"link that the far end may have accepted meanwhile ends.", 2, tryDialContext},
		{"link-outlives-context", "Ctx limits the call and nothing else: once Dial has returned, the end " +
			"of ctx does not touch the link.", 2, tryLinkOutlivesContext},
		{"dial-silent", "Where nobody answers, Dial blocks until ctx ends or the transport is closed, so " +
			"give it a deadline; a transport may have a limit of its own as well.", 1, tryDialSilent},
		{"dial-nobody", "nil and an error wrapping neither: nobody is there, the far end refuses, or to is " +
			"no address that this transport can dial, the zero Addr for example.", 2, tryDialNobody},
		{"closed-transport", "nil and an error wrapping ErrClosed: the transport was closed, before the " +
			"call or during it, or cannot accept any more, which is final.", 2, tryClosedTransport},
		{"transport-close-ends-links", "Close closes the transport and every link it has made, as their " +
			"Close would: those dialed, those accepted, and those that nobody has accepted yet.",
			3, tryTransportCloseEndsLinks},
		{"many-links", "There may be any number of links between the same two transports.", 2, tryManyLinks},
		{"goroutines", "When Close has returned, every goroutine that the transport or one of its links " +
			"started has ended or is about to: none waits for anything any more.", 3, tryGoroutines},
	}
	return slices.DeleteFunc(cases, func(c TransportCase) bool {
		return c.Name == "frame-limit" && h.MaxFrame == 0 || c.Name == "dial-silent" && h.Silent.IsZero()
	})
}

// transportTrial is one run of a case.
type transportTrial struct {
	trial
	harness TransportHarness
	ts      []transport.Transport
	refused atomic.Pointer[string] // the first connection that a transport refused; nil: none
}

// watchRefusals notes the first connection that a transport refuses, if the transports report that.
func (tr *transportTrial) watchRefusals() {
	for i, t := range tr.ts {
		if r, ok := t.(transport.Refuser); ok {
			r.OnRefused(func(from transport.Addr, err error) {
				s := fmt.Sprintf("transport %d refused a connection from %s: %v", i, from, err)
				tr.refused.CompareAndSwap(nil, &s)
			})
		}
	}
}

// addRefusal adds that connection to the error of a case, since it may be the cause.
func (tr *transportTrial) addRefusal(err error) error {
	refused := tr.refused.Load()
	if err == nil || refused == nil {
		return err
	}
	if hang := (*hangError)(nil); errors.As(err, &hang) {
		hang.summary += "\n" + *refused
		return err
	}
	return fmt.Errorf("%w\n%s", err, *refused)
}

// pair opens a link from transport i to transport j and returns its ends, the dialed one first.
func (tr *transportTrial) pair(ctx context.Context, i, j int) (dialed, accepted transport.Link) {
	var d, a transport.Link // not the results, which a call that fails late must not change
	tr.must(concurrently(
		func() (err error) {
			if d, err = tr.ts[i].Dial(ctx, tr.ts[j].Addr()); err != nil {
				err = fmt.Errorf("Dial from transport %d to %d: %w", i, j, err)
			}
			return err
		},
		func() (err error) {
			if a, err = tr.ts[j].Accept(); err != nil {
				err = fmt.Errorf("Accept at transport %d: %w", j, err)
			}
			return err
		}))
	return d, a
}

// direction is one direction of a link, with the end that sends and the one that receives.
type direction struct{ from, to transport.Link }

// bothWays returns both directions of a link, that from its first end on first.
func bothWays(d, a transport.Link) []direction { return []direction{{d, a}, {a, d}} }

// wantClosed returns nil if err wraps ErrClosed, as it must after the link or transport was closed.
func wantClosed(call string, err error) error {
	if errors.Is(err, transport.ErrClosed) {
		return nil
	}
	return fmt.Errorf("%s returned error %v, want one that wraps ErrClosed", call, err)
}

// testFrame returns a frame of n bytes. Its contents depend on number.
func testFrame(number, n int) []byte {
	f := make([]byte, n)
	for i := range f {
		f[i] = byte(number*31 + i*7 + i>>8)
	}
	return f
}

func sameFrame(what string, got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	i := 0
	for i < len(got) && i < len(want) && got[i] == want[i] {
		i++
	}
	return fmt.Errorf("%s has %d bytes, want %d, and is different from byte %d on", what, len(got), len(want), i)
}

func sendFrames(l transport.Link, frames ...[]byte) error {
	for i, f := range frames {
		err := l.Send(f)
		if errors.Is(err, transport.ErrFrameTooLarge) && len(f) <= minFrameLimit {
			err = fmt.Errorf("%w (the limit of a transport is at least %d bytes)", err, minFrameLimit)
		}
		if err != nil {
			return fmt.Errorf("Send of frame %d, %d bytes: %w", i, len(f), err)
		}
	}
	return nil
}

// recvFrame receives a frame. The error of Recv is wrapped with the number and the size expected.
func recvFrame(l transport.Link, number, size int) ([]byte, error) {
	f, err := l.Recv()
	if err != nil {
		err = fmt.Errorf("Recv of frame %d, %d bytes: %w", number, size, err)
	}
	return f, err
}

func recvFrames(l transport.Link, want ...[]byte) error {
	for i, w := range want {
		f, err := recvFrame(l, i, len(w))
		if err != nil {
			return err
		}
		if err := sameFrame(fmt.Sprintf("frame %d", i), f, w); err != nil {
			return err
		}
	}
	return nil
}

// pass sends frames on a link while they are received at its other end.
func pass(from, to transport.Link, frames ...[]byte) error {
	return concurrently(
		func() error { return sendFrames(from, frames...) },
		func() error { return recvFrames(to, frames...) })
}

// exchange sends a frame in each direction, to check that the link is up.
func exchange(dialed, accepted transport.Link) error {
	err := concurrently(
		func() error { return pass(dialed, accepted, testFrame(1, 100)) },
		func() error { return pass(accepted, dialed, testFrame(2, 200)) })
	if err != nil {
		return fmt.Errorf("passing a frame each way: %w", err)
	}
	return nil
}

// closeAll closes links or transports, and returns the errors of Close.
func closeAll[C io.Closer](all ...C) error {
	var errs []error
	for _, c := range all {
		if err := c.Close(); err != nil {
			errs = append(errs, fmt.Errorf("Close: %w", err))
		}
	}
	return errors.Join(errs...)
}

// flood sends frames that nobody receives, until stop is closed or Send returns an error. It fails
// after 256 MiB, since no link should hold that much.
func flood(l transport.Link, stop <-chan struct{}) error {
	f := testFrame(0, floodFrameSize)
	for i := range (256 << 20) / floodFrameSize {
		if i > 0 && i%(16<<20/floodFrameSize) == 0 { // the end of the link may need time
			time.Sleep(100 * time.Millisecond)
		}
		select {
		case <-stop:
			return nil
		default:
		}
		if err := l.Send(f); err != nil {
			return err
		}
	}
	return errors.New("Send accepted 256 MiB without blocking, although nobody received")
}

const (
	minFrameLimit  = 1 << 16 // every transport must support frames of this size, in bytes
	floodFrameSize = minFrameLimit
)
