package conformance_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

func TestCorrectTransportPasses(t *testing.T) {
	h := baseHarness(nil)
	h.Soak = -1 // the next test covers the long cases in virtual time
	conformance.TestTransport(t, h)
}

func TestCorrectTransportPassesInBubble(t *testing.T) {
	shortrun.Skip(t, "TestCorrectTransportPasses runs the same cases in real time")
	h := baseHarness(nil)
	for _, c := range conformance.TransportCases(h) {
		t.Run(c.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := c.Run(t, h); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestTransportCasesFollowTheHarness(t *testing.T) {
	names := func(h conformance.TransportHarness) string {
		var b strings.Builder
		for _, c := range conformance.TransportCases(h) {
			fmt.Fprintf(&b, "%s ", c.Name)
		}
		return b.String()
	}
	for _, c := range []struct {
		optional string
		with     conformance.TransportHarness
	}{
		{optional: "frame-limit", with: conformance.TransportHarness{MaxFrame: 1}},
		{optional: "dial-silent", with: conformance.TransportHarness{Silent: baseSilent}},
	} {
		if got := names(conformance.TransportHarness{}); strings.Contains(got, c.optional) {
			t.Errorf("cases of an empty harness: %s, want none named %s", got, c.optional)
		}
		if got := names(c.with); !strings.Contains(got, c.optional) {
			t.Errorf("cases: %s, want one named %s", got, c.optional)
		}
	}
}

func TestTransportRules(t *testing.T) {
	testRules(t, "../../transport/transport.go", conformance.TransportCases(baseHarness(nil)),
		func(c conformance.TransportCase) (name, rule string) { return c.Name, c.Rule })
}

// TestTransportHang runs a case that hangs in a bubble, where time advances to the watchdog once
// everything else is waiting.
func TestTransportHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := baseHarness(func(n *baseNet, b *baseTransport) transport.Transport {
			return brokenTransport{baseTransport: b, accept: func() (transport.Link, error) {
				<-n.over
				return nil, transport.ErrClosed
			}}
		})
		h.Timeout = time.Hour
		start := time.Now()
		err := conformance.TransportCases(h)[0].Run(t, h)
		if err == nil || time.Since(start) != time.Hour {
			t.Fatalf("after %v: %v, want an error after an hour", time.Since(start), err)
		}
		for _, want := range []string{"frames: hangs: not finished after 1h0m0s", "brokenTransport.Accept", "\nrule: Dial opens a link"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("no %q in: %v", want, err)
			}
		}
	})
}

// TestTransportHangInCleanUp checks that the rule is printed even if the cleanup hangs as well,
// since go test shows no log of a test that does not end. The test runs itself with a harness whose
// cleanup waits for the end of standard input.
func TestTransportHangInCleanUp(t *testing.T) {
	const child = "GOSSIPTEST_HANG_IN_CLEAN_UP"
	if os.Getenv(child) != "" {
		h := baseHarness(func(n *baseNet, b *baseTransport) transport.Transport {
			return brokenTransport{baseTransport: b, accept: func() (transport.Link, error) {
				<-n.over
				return nil, transport.ErrClosed
			}}
		})
		sound := h.New
		h.New = func(t *testing.T, n int) []transport.Transport {
			t.Cleanup(func() { io.Copy(io.Discard, os.Stdin) })
			return sound(t, n)
		}
		h.Timeout = time.Nanosecond
		conformance.TestTransport(t, h)
		return
	}

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestTransportHangInCleanUp$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), child+"=1")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for s := bufio.NewScanner(stderr); len(lines) < 2 && s.Scan(); {
		lines = append(lines, s.Text())
	}
	stdin.Close()
	got := strings.Join(lines, "\n")
	if want := "/frames: frames: hangs: not finished after 1ns\nrule: "; !strings.Contains(got, want) {
		t.Errorf("while the cleanup hangs, standard error has %q, want %q in it", got, want)
	}
	if err := cmd.Wait(); err == nil {
		t.Error("a transport that hangs passes")
	}
}

func TestTransportErrorIsWrapped(t *testing.T) {
	cause := errors.New("no route")
	h := baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, accept: func() (transport.Link, error) { return nil, cause }}
	})
	if err := conformance.TransportCases(h)[0].Run(t, h); !errors.Is(err, cause) {
		t.Errorf("Run with an Accept that fails: %v, want an error wrapping its error", err)
	}
}

func ExampleTransportCases() {
	for _, c := range conformance.TransportCases(conformance.TransportHarness{}) {
		if strings.HasPrefix(c.Name, "close-unblocks") {
			fmt.Printf("%s: %s\n", c.Name, c.Rule)
		}
	}
	// Output:
	// close-unblocks-recv: Closing either side of the link, or either transport, must unblock Recv.
	// close-unblocks-send: Closing either side of the link, or either transport, must unblock Send.
}
