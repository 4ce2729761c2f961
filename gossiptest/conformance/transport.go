package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

// TransportHarness tells [TestTransport] how to create instances of a [transport.Transport] implementation. Only
// New is required.
type TransportHarness struct {
	// New returns n new transports that have distinct addresses and can dial each other. It is called once for each
	// case, on the goroutine running the test. It must register a t.Cleanup for everything it opens; the case may
	// already have closed the transports by then. Goroutines that New starts count as belonging to the transports,
	// so they must exit when the transports are closed, and so must the sockets that it opens.
	//
	// A transport on an application's own port borrows a server that outlives it. Start 15 servers before the suite,
	// because n is at most 15, and let New mount a transport on each, as upgradeHarness in plugins_test.go does.
	//
	// A transport over a broker should connect to the address that [Proxy] returns.
	New func(t *testing.T, n int) []transport.Transport

	// MaxFrame is the transport's maximum frame size in bytes. If it is zero, the frame-limit case is skipped.
	MaxFrame int

	// Silent is an address that never responds, so that dialing it blocks until the context is done. If it is the
	// zero Addr, the dial-silent case is skipped. That case finds many bugs in Dial, so set Silent if you can.
	//
	// If the transport performs a handshake, use the address of a socket that listens but never sends anything. If
	// Dial returns as soon as the connection is open, give the transport an option for its dial function, and set
	// that option to a function that waits for its context. On a broker, use an unused name, or one to which a client
	// subscribes without ever answering if the broker rejects messages for unused names.
	Silent transport.Addr

	// Links is the number of simultaneous links that the many-links case opens between two transports. Zero means
	// 1,000. Use fewer if each link needs a resource that is scarce on the test machine.
	Links int

	// Names returns the authenticated names under which peers must see the transport with index i in the result of
	// New; see [transport.Names]. Set it if the transport authenticates peers, because gossip.Admission depends on
	// these names. If it is nil, the names case checks only that the names of a link are consistent.
	Names func(i int) []string

	// Timeout is the time after which a case is reported as hung or too slow, in addition to Soak. Zero means one
	// minute, except that a case hangs after 15 seconds in which no call returns, and gets four more minutes while calls
	// keep returning. It can be generous, because a passing case never waits for it. TestTransport shortens it if the
	// deadline set by "go test -timeout" is nearer.
	Timeout time.Duration

	// Soak is how long the over-time case keeps the plugin in use, and how long the longest outage of Flaky lasts. Zero
	// means 33 seconds, which outlasts the usual timeouts of handshakes and requests. Raise it if the plugin has a
	// longer timeout. A negative value leaves out all long cases, as -short does.
	Soak time.Duration

	// Wrap is for a transport that wraps another, and applies the wrapper to t. The capabilities case passes it
	// in-memory transports that have every optional interface, and fails if the wrapper loses one other than Batcher
	// and Copier. New must still return wrapped transports.
	Wrap func(t transport.Transport) transport.Transport

	// Flaky returns n transports as New does, and a function that takes their broker or network down, or brings it back.
	// The lost-connection and redial cases use it, after they have closed the transports from New. If Flaky is nil, those
	// cases run only if the transport listens on loopback, which a transport over a broker does not.
	//
	// Prefer a real restart: let setFailing(true) stop the broker, and setFailing(false) start it again at the same address,
	// without its subscriptions. Each call of setFailing(true) may use the next of up to three kinds of failure. A failure
	// may break connections or delay their data, but must not discard the data of a connection that stays open.
	// The function is called on the goroutine running the test, while the transports are in use.
	//
	// The first outage of the redial case lasts for Soak, but at least two seconds, and only that long with -short. To
	// expose a client that stops reconnecting after a number of attempts, shorten its delay between attempts, including
	// any jitter, to about 10 ms.
	// Afterward the transports have Timeout to recover, or three times the outage if that is longer.
	Flaky func(t *testing.T, n int) (ts []transport.Transport, setFailing func(bool))
}

// A TransportCase is a test of one rule in the contract of package transport.
type TransportCase struct {
	Name string // subtest name, in lowercase with hyphens
	Rule string // the rule, quoted from the documentation of package transport

	nodes int // number of transports that the case needs
	run   func(ctx context.Context, tr *transportTrial)
}

// TestTransport checks a [transport.Transport] implementation and its links against the contract of package
// transport. It runs each of [TransportCases] as a subtest, and a failure quotes the violated rule.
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
//			Silent:   silent, // optional; see TransportHarness
//		})
//	}
//
// Run it with -race to detect links that modify a frame. The package documentation describes how hangs are
// reported.
func TestTransport(t *testing.T, h TransportHarness) {
	soaks := soaking(h.Soak, overTimeCase)
	if h.Flaky != nil {
		soaks = soaking(h.Soak, overTimeCase, redialCase)
	}
	runSuite(t, &h.Timeout, soaks, transportCases(), h.omitted(), func(c TransportCase) string { return c.Name },
		func(t *testing.T, c TransportCase) outcome { return c.outcome(t, h) })
}

// Run runs the case. It returns nil if the transport follows the rule, and otherwise an error that describes the
// violation. Run only passes t to the harness, so t may be nil if the harness does not use it.
//
// Most tests should call [TestTransport] instead. Use Run to select individual cases, or to run each case in a
// testing/synctest bubble, where a hang is detected immediately.
func (c TransportCase) Run(t *testing.T, h TransportHarness) error { return c.outcome(t, h).err }

func (c TransportCase) outcome(t *testing.T, h TransportHarness) outcome {
	if c.outagePart() == nil {
		return c.outcomeOfNew(t, h, nil)
	}
	if h.Flaky == nil {
		result := c.outcomeOfNew(t, h, nil)
		if result.skipped == noListener || result.skipped == noProxy {
			result.skipped += ", or set the harness's Flaky to restart its broker or network"
		}
		return result
	}
	// A harness may not support two sets of transports at a time. Other cases check Close.
	result := c.outcomeOfNew(t, h, func(tr *transportTrial) {
		within(promptly, "Close", func() error { return closeAll(tr.ts...) })
	})
	if result.err != nil {
		return result
	}
	return c.addOutage(t, h, result)
}

// outcomeOfNew runs the case on transports from the harness's New. Unless the case fails, it then calls finish, which may be nil.
func (c TransportCase) outcomeOfNew(t *testing.T, h TransportHarness, finish func(*transportTrial)) outcome {
	tr := &transportTrial{trial: newTrial(), harness: h}
	if why := tr.plan(c.Name, h.Soak); why != "" {
		return outcome{skipped: why}
	}
	if c.Name == lostConnectionCase || c.Name == deadConnectionCase {
		defer tr.servers.interpose(t)()
	}
	acceptRule := strangersRule
	if c.Rule == retryRule { // the case causes the other kind of error that Accept must not return
		acceptRule = retryRule
	}
	result := tr.try(c.Name, c.Rule, h.Timeout,
		func() {
			tr.earlier = sockets()
			tr.use(h.New(t, c.nodes), acceptRule)
		},
		func(ctx context.Context) { c.run(ctx, tr) })
	result.err = tr.addRefusal(result.err)
	if result.err == nil && finish != nil {
		finish(tr)
	}
	return result
}

// TransportCases returns the cases that h supports. It omits the cases that need a field that h leaves unset.
func TransportCases(h TransportHarness) []TransportCase {
	omitted := h.omitted().add(h.Wrap != nil, "Wrap", capabilitiesCase) // without it, that case cannot fail
	return slices.DeleteFunc(transportCases(), func(c TransportCase) bool { return omitted.has(c.Name) })
}

func (h *TransportHarness) omitted() unset {
	return unset{}.addOptional(h.MaxFrame != 0, "MaxFrame, if the transport limits the size of a frame", "frame-limit").
		add(!h.Silent.IsZero(), "Silent to an address that never responds", "dial-silent")
}

// borrowAdvice is for a failure that may be due to a server that the transport only borrows.
const borrowAdvice = "if the transport borrows an application's server, start that before the suite instead of in New"

// These rules are checked by more than one case, or by a case that has another rule.
const (
	intactRule    = "Each frame must arrive intact, as a single frame, exactly once, and in the order in which it was sent."
	splitRule     = "Frames must arrive however the network splits, joins or briefly delays their bytes."
	lastingRule   = "A link must stay open however old it is, however much it has carried, and through 25 seconds without a frame."
	strangersRule = "A problem with one incoming connection, such as a failed handshake or a peer that disconnects, must " +
		"not make Accept fail or delay other connections."
	retryRule  = "Accept must also retry after temporary errors, such as running out of file descriptors, instead of returning them."
	redialRule = "Dial must succeed again once a peer that was unreachable, or has restarted, accepts links."
	noLossRule = "While the link is open, no frame may be lost."
	noGapsRule = noLossRule + " If the link closes, the last frames may be lost, but the frames that do arrive must be a " +
		"prefix of those sent, with no gaps."
	errClosedRule = "Once a link or a transport is closed, for whatever reason, its errors must wrap [ErrClosed]."
	dialRule      = "Dial opens a link to the transport whose Addr is to. The peer's Accept must return the other side of the link " +
		"even if no frame is ever sent"
	dialEndsRule = "If the peer does not respond, Dial blocks until ctx is done or the transport is closed."
	bufferRule   = "A link must limit how much data it buffers for a peer that is not receiving."
	churnRule    = "Closing a link must release what it holds, so that a transport can open any number of links in turn."

	promptCloseRule = "It must not wait for the peer, for frames in flight, which may be lost, or for the Send and " +
		"Recv calls that it unblocks."
	closeErrorRule      = "An error that says which resource could not be released."
	minLimitRule        = "Each transport chooses and documents a maximum frame size. It must be at least 64 KiB (65,536 bytes)"
	endedRule           = "After Recv returns an error, every later Send and Recv must return ErrClosed."
	dialContextRule     = "An error wrapping ctx.Err(): ctx was done before or during the call."
	failureReleasesRule = "A dial or an incoming connection that fails must release what it has acquired."
)

// transportCases returns the cases, the most basic first; see runSuite.
func transportCases() []TransportCase {
	return []TransportCase{
		{"frames", intactRule, 2, tryFrames},
		{"close-does-not-wait", promptCloseRule, 2, tryCloseDoesNotWait},
		{"link-outlives-context", "The context applies only to the call: canceling ctx after Dial returns must not " +
			"affect the link.", 2, tryLinkOutlivesContext},
		{"shared-frame", "Once Send is called, frame is immutable: the caller, the link and the receiver must not " +
			"modify it.", 3, trySharedFrame},
		{"said-limit", "MaxFrame returns the size in bytes of the largest frame that a link can carry in either " +
			"direction. The result must be at least 65,536, or 0 if the limit is unknown.", 2, tryReportedLimit},
		{"frame-limit", "An error wrapping ErrFrameTooLarge but not ErrClosed: the frame exceeds the size limit. No " +
			"part of it is sent, and the link remains usable.", 2, tryFrameLimit},
		{"sizes", intactRule, 2, trySizes},
		{"back-pressure", bufferRule + " At that limit, " +
			"Send must block until the peer receives or the link closes.", 2, tryBackPressure},
		{"reused-frame", "A Copier must not retain any part of a frame after Send returns nil.", 2, tryReusedFrame},
		{"duplex", "A link must support one Send and one Recv running concurrently, on any goroutines.", 2, tryDuplex},
		{"close-unblocks-recv", "Closing either side of the link, or either transport, must unblock Recv.", 2, tryCloseRecv},
		{"close-unblocks-send", "Closing either side of the link, or either transport, must unblock Send.", 2, tryCloseSend},
		{"closed-link", "After Close returns, Send and Recv on that side must return ErrClosed immediately, without " +
			"transferring a frame.", 2, tryClosedLink},
		{"close-any-time", "Peer and Close must be safe to call at any time from multiple goroutines.",
			2, tryCloseAnyTime},
		{"held-frame", "The frame must stay valid until the next call to Recv on this link, even if the link closes in " +
			"the meantime.", 2, tryHeldFrame},
		{"batch", "SendBatch must have the same effect as calling Send for each frame in order, up to the first error.",
			2, tryBatch},
		{"slow-link", "Links must be independent: a link whose peer stops reading must not delay any other link, even " +
			"between the same two transports.", 2, trySlowLink},
		{"parallel-links", intactRule, 3, tryParallelLinks},
		{"closed-transport", "A nil link and an error wrapping ErrClosed: the transport was closed before or during " +
			"the call, or is permanently unable to accept links.", 2, tryClosedTransport},
		{"transport-close-ends-links", "Close closes the transport and all of its links: dialed links, accepted links, " +
			"and links that are still waiting to be accepted.",
			3, tryTransportCloseEndsLinks},
		{"addresses", "Addr must not block, must not return the zero Addr, and must always return the same value, even " +
			"after Close.", 3, tryAddresses},
		{"names", "Names returns all of the peer's authenticated names, starting with Peer().Identity. It returns no " +
			"names if the peer was not authenticated. Names must not block and must always return the same list.", 2, tryNames},
		{"dial-context", dialContextRule + " If the peer has already " +
			"accepted the link, the link must be closed.", 2, tryDialContext},
		{"dial-silent", dialEndsRule, 1, tryDialSilent},
		{"dial-nobody", "An error wrapping neither ctx.Err() nor ErrClosed: the peer is unreachable or refused the " +
			"link, or the transport cannot dial the address, such as the zero Addr.", 2, tryDialNobody},
		{"failed-dials", "A Dial that is blocked or has failed must not delay or prevent other links.", 3, tryFailedDials},
		{"close-during-dials", "It must unblock every Dial, Accept, Send and Recv, and must not wait for any peer.", 2, tryCloseDuringDials},
		{"many-links", "Two transports must support any number of links between them.", 3, tryManyLinks},
		{"backlog", "A transport may limit the number of links that are waiting to be accepted, and refuse further ones.", 2, tryBacklog},
		{"goroutines", "When Close returns, every goroutine that the transport or its links started must have exited " +
			"or be about to exit; none may still be blocked.", 3, tryGoroutines},
		{"sockets", "Close must release the resources that the transport owns.", 2, trySockets},
		{"split-writes", splitRule, 2, trySplitWrites},
		{lostConnectionCase, noGapsRule, 2, tryLostConnection},
		{redialCase, redialRule, 3, tryRedial},
		{"silent-peer", "Every blocking call must be interruptible in the way that its comment describes, even if the peer " +
			"never responds.", 2, trySilentPeer},
		{deadConnectionCase, keepaliveRule, 2, tryTransportDeadConnection},
		{"strangers", strangersRule, 3, tryStrangers},
		{"no-descriptors", retryRule, 2, tryAcceptWithoutDescriptors},
		{"churn", churnRule, 2, tryChurn},
		{"volume", lastingRule, 2, tryVolume},
		{overTimeCase, lastingRule, overTimeNodes, tryTransportOverTime},
		{capabilitiesCase, wrapperRule, 2, tryTransportCapabilities},
	}
}

// A transportTrial is one execution of a TransportCase.
type transportTrial struct {
	trial
	harness TransportHarness
	ts      []transport.Transport
	earlier []socket               // the sockets that were open before the harness created ts
	refused atomic.Pointer[string] // describes the first connection that a transport refused, if any
	notices sync.Map               // maps the text of each plugin.Notice of a problem to a description of the first
}

// use makes ts the transports under test. If Accept fails on one that is open, the case quotes acceptRule.
func (tr *transportTrial) use(ts []transport.Transport, acceptRule string) {
	tr.watchRefusals(ts)
	tr.ts = tr.counted(ts)
	tr.diagnose = diagnoseAccept(tr.ts, acceptRule)
}

func (tr *transportTrial) counted(ts []transport.Transport) (all []transport.Transport) {
	for _, t := range ts {
		all = append(all, countedTransport{t, &tr.progress, newAcceptWatch()})
	}
	return all
}

// watchRefusals records the first connection that any of the transports refuses, if they implement
// transport.Refuser, and the first problem of each kind that they report.
func (tr *transportTrial) watchRefusals(ts []transport.Transport) {
	for i, t := range ts {
		if r, ok := plugin.As[transport.Refuser](t); ok {
			r.OnRefused(func(from transport.Addr, err error) {
				if notice, ok := errors.AsType[*plugin.Notice](err); ok {
					if notice.Err != nil {
						tr.notices.LoadOrStore(notice.Text, fmt.Sprintf("transport %d reported: %v", i, notice))
					}
					return
				}
				s := fmt.Sprintf("transport %d refused a connection from %s: %v", i, from, err)
				tr.refused.CompareAndSwap(nil, &s)
			})
		}
	}
}

// addRefusal appends the first refused connection and the reported problems to a case's error, because they may be the cause of
// the failure.
func (tr *transportTrial) addRefusal(err error) error {
	var lines []string
	for _, line := range tr.notices.Range {
		lines = append(lines, line.(string))
	}
	slices.Sort(lines)
	if refused := tr.refused.Load(); refused != nil {
		lines = append(lines, *refused)
	}
	if err == nil || len(lines) == 0 {
		return err
	}
	if hang, ok := errors.AsType[*hangError](err); ok {
		hang.summary += "\n" + strings.Join(lines, "\n")
		return err
	}
	return fmt.Errorf("%w\n%s", err, strings.Join(lines, "\n"))
}

// pair opens a link from transport i to transport j and returns both of its ends.
func (tr *transportTrial) pair(ctx context.Context, i, j int) (dialed, accepted transport.Link) {
	dialed, accepted, err := tr.open(ctx, i, j)
	tr.must(err)
	return dialed, accepted
}

// plainPair is like pair for a link that the case has done nothing to prevent, so a failure breaks the rule for Dial.
func (tr *transportTrial) plainPair(ctx context.Context, i, j int) (dialed, accepted transport.Link) {
	tr.under(dialRule, func() { dialed, accepted = tr.pair(ctx, i, j) })
	return dialed, accepted
}

// open is like pair, but returns an error instead of failing the case, so any goroutine may call it.
func (tr *transportTrial) open(ctx context.Context, i, j int) (dialed, accepted transport.Link, err error) {
	// The goroutines below write to d and a instead of the named results, because they may still be running after
	// the case has failed.
	var d, a transport.Link
	err = concurrently(
		func() (err error) {
			if d, err = tr.ts[i].Dial(ctx, tr.ts[j].Addr()); err != nil {
				err = fmt.Errorf("Transport.Dial from transport %d to %d: %w", i, j, err)
			}
			return err
		},
		func() (err error) {
			if a, err = tr.ts[j].Accept(); err != nil {
				err = fmt.Errorf("Transport.Accept at transport %d: %w", j, err)
			}
			return err
		})
	if err != nil {
		return nil, nil, err
	}
	return d, a, nil
}

// A direction is one direction of a link: the sending end and the receiving end.
type direction struct{ from, to transport.Link }

// bothWays returns the two directions of the link whose ends are d and a, starting with the one from d to a.
func bothWays(d, a transport.Link) []direction { return []direction{{d, a}, {a, d}} }

// wantClosed returns an error unless err wraps transport.ErrClosed. The call argument names the call that returned
// err. A call that has failed with another error has noticed the close, so it breaks only the rule about that error.
func wantClosed(call string, err error) error {
	switch {
	case errors.Is(err, transport.ErrClosed):
		return nil
	case errors.As(err, new(wrongFrameError)): // the errors of the suite's own checks are not results of the call
		return breaks(intactRule, err)
	case errors.Is(err, errNeverBlocks):
		return fmt.Errorf("%s has not failed: %w", call, err)
	case err == nil:
		return fmt.Errorf("%s returned no error, want one that wraps ErrClosed", call)
	}
	return breaks(errClosedRule, fmt.Errorf("%s returned error %v, want one that wraps ErrClosed", call, err))
}

// testFrame returns a frame of n bytes whose contents depend on number.
func testFrame(number, n int) []byte {
	f := make([]byte, n)
	const period = 1 << 16
	for i := range min(n, period) {
		f[i] = byte(number*31 + i*7 + i>>8)
	}
	// Under the race detector, computing every byte of a large frame is so slow that a case could seem to hang.
	for i := period; i < n; i += period {
		copy(f[i:], f[:period])
	}
	return f
}

// A wrongFrameError reports a frame that arrived with the wrong contents.
type wrongFrameError struct{ error }

func sameFrame(what string, got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	i := 0
	for i < len(got) && i < len(want) && got[i] == want[i] {
		i++
	}
	if len(got) == len(want) {
		return wrongFrameError{fmt.Errorf("%s has other contents than expected; the first difference is at byte %d of %d", what, i, len(got))}
	}
	return wrongFrameError{fmt.Errorf("%s has %d bytes, want %d; the first difference is at byte %d", what, len(got), len(want), i)}
}

func sendFrames(l transport.Link, frames ...[]byte) error {
	for i, f := range frames {
		err := l.Send(f)
		if errors.Is(err, transport.ErrFrameTooLarge) && len(f) <= minFrameLimit {
			err = breaks(minLimitRule, fmt.Errorf("%w (every transport must support frames of %d bytes)", err, minFrameLimit))
		}
		if err != nil {
			return fmt.Errorf("Link.Send of frame %d, %d bytes: %w", i, len(f), err)
		}
	}
	return nil
}

// recvFrame receives a frame. The arguments "number" and "size" are used only to describe the expected frame in an
// error.
func recvFrame(l transport.Link, number, size int) ([]byte, error) {
	f, err := l.Recv()
	if err != nil {
		err = fmt.Errorf("Link.Recv of frame %d, %d bytes: %w", number, size, err)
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

// pass sends frames on one end of a link and concurrently checks that they arrive at the other end.
func pass(from, to transport.Link, frames ...[]byte) error {
	return concurrently(
		func() error { return sendFrames(from, cloneFrames(frames)...) },
		func() error { return recvFrames(to, frames...) })
}

// cloneFrames returns copies of frames to send. If a link modified the frames that the receiver expects, the case would blame
// their delivery. The shared-frame case finds that fault.
func cloneFrames(frames [][]byte) (clones [][]byte) {
	for _, f := range frames {
		clones = append(clones, slices.Clone(f))
	}
	return clones
}

// exchange checks that a link is open by sending a frame in each direction.
func exchange(dialed, accepted transport.Link) error {
	err := concurrently(
		func() error { return pass(dialed, accepted, testFrame(1, 100)) },
		func() error { return pass(accepted, dialed, testFrame(2, 200)) })
	if err != nil {
		return fmt.Errorf("sending a frame in each direction: %w", err)
	}
	return nil
}

// closeAll closes links or transports and returns their joined errors.
func closeAll[C io.Closer](all ...C) error {
	var errs []error
	for _, c := range all {
		if err := c.Close(); err != nil {
			errs = append(errs, breaks(closeErrorRule, fmt.Errorf("calling Close: %w", err)))
		}
	}
	return errors.Join(errs...)
}

// flood sends frames to a peer that is not calling Recv, until the channel stop is closed or Send fails. It returns
// an error after sending 256 MiB, because a link must block long before it has buffered that much.
func flood(l transport.Link, stop <-chan struct{}) error {
	f := testFrame(0, floodFrameSize)
	for i := range (256 << 20) / floodFrameSize {
		// Pause after every 16 MiB. If the peer has closed the link, this gives the notification time to arrive.
		if i > 0 && i%(16<<20/floodFrameSize) == 0 {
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
	return errNeverBlocks
}

var errNeverBlocks = errors.New("Link.Send accepted 256 MiB without blocking, although the peer did not call Recv")

const (
	minFrameLimit  = 1 << 16 // frame size in bytes that every transport must support
	floodFrameSize = minFrameLimit
)
