package conformance_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const transportContract = "../../transport/transport.go"

// reportTransportCase runs the named case in a bubble.
func reportTransportCase(t *testing.T, name string, h conformance.TransportHarness) (report string, err error) {
	cases := conformance.TransportCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == name })]
	err = inBubble(t, func(t *testing.T) (err error) {
		report, err = c.Report(t, h)
		return err
	})
	return report, err
}

func TestCorrectTransportsOutlastOutages(t *testing.T) {
	for _, tt := range shortrun.Rows(5, []struct {
		how       string
		kind      clientKind
		mayAdvise bool
	}{
		{"closes at once", clientKind{links: closesAtOnce}, false},
		{"closes one end", clientKind{links: closesOneEnd}, false},
		{"closes at a gap", clientKind{links: closesAtGap}, true},
		{"closes at a heartbeat", clientKind{links: closesAtHeartbeat}, false},
		{"has no window left", clientKind{links: stallsAfterGap}, true},
		{"resumes", clientKind{links: resumes}, false},
		{"blocks in Dial", clientKind{links: resumes, dialBlocks: true}, false},
		{"backs off", clientKind{delay: time.Second, backsOff: true}, false},
		{"reconnects slowly", clientKind{links: resumes, delay: 45 * time.Second}, false},
	}) {
		for _, name := range []string{"lost-connection", "redial"} {
			t.Run(tt.how+"/"+name, func(t *testing.T) {
				report, err := reportTransportCase(t, name, tt.kind.harness())
				if err != nil {
					t.Error(err)
				}
				if !tt.mayAdvise && strings.Contains(report, "\nrule: ") {
					t.Errorf("the case gives advice: %s", report)
				}
			})
		}
	}
}

func TestOutagesFindFaults(t *testing.T) {
	const redial, noLoss = "Dial must succeed again", "While the link is open, no frame may be lost."
	for _, tt := range shortrun.Rows(4, []struct {
		caughtBy, how string
		kind          clientKind
		rule          string
	}{
		{"redial", "gives up", clientKind{attempts: 60}, redial},
		{"redial", "gives up late", clientKind{attempts: 60, delay: time.Duration(scaled(500, 30)) * time.Millisecond}, redial},
		{"redial", "gives up and closes", clientKind{attempts: 60, closesAtEnd: true}, redial},
		{"redial", "does not subscribe again", clientKind{stopsServing: true}, redial},
		{"redial", "drops frames in a long outage", clientKind{links: overflows}, noLoss},
		{"redial", "blocks in Close", clientKind{links: resumes, closeBlocks: true}, "It must not wait for the peer"},
		{"lost-connection", "blocks in Close", clientKind{links: resumes, closeBlocks: true}, "It must not wait for the peer"},
		{"lost-connection", "gives up at once", clientKind{attempts: 1}, redial},
		{"lost-connection", "skips a gap", clientKind{links: skipsGap}, noLoss},
		{"lost-connection", "loses unread frames", clientKind{links: skipsUnread}, noLoss},
		{"lost-connection", "delivers nothing more", clientKind{links: staysDeaf}, noLoss},
		{"lost-connection", "does not wrap ErrClosed", clientKind{links: reportsCause}, "Once a link or a transport is closed"},
	}) {
		t.Run(tt.caughtBy+"/"+tt.how, func(t *testing.T) {
			_, err := reportTransportCase(t, tt.caughtBy, tt.kind.harness())
			wantRule(t, err, tt.rule, transportContract)
		})
	}
}

// TestOutagesFollowTheListener checks that a transport on loopback gets both parts of a case, one after the other.
func TestOutagesFollowTheListener(t *testing.T) {
	var listening []transport.Transport
	h := conformance.TransportHarness{Soak: -1}
	h.New = func(t *testing.T, n int) []transport.Transport {
		for range n {
			tr, err := streamtransport.Listen("127.0.0.1:0", nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { tr.Close() })
			listening = append(listening, tr)
		}
		return listening
	}
	h.Flaky = func(t *testing.T, n int) ([]transport.Transport, func(bool)) {
		if _, err := listening[0].Dial(t.Context(), listening[1].Addr()); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("when Flaky is called, Dial on a transport from New returns %v, want ErrClosed", err)
		}
		return clientKind{links: reportsCause}.harness().Flaky(t, n)
	}
	cases := conformance.TransportCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == "lost-connection" })]
	wantRule(t, c.Run(t, h), "Once a link or a transport is closed", transportContract)
}

func TestOutagesReportWhatTheyCannotJudge(t *testing.T) {
	without, idle := clientKind{}.harness(), clientKind{}.harness()
	without.Flaky = nil
	idle.Flaky = func(t *testing.T, n int) ([]transport.Transport, func(bool)) { return idle.New(t, n), func(bool) {} }
	brief, stalled := clientKind{links: closesAtGap}.harness(), clientKind{links: stallsAfterGap}.harness()
	brief.Soak, stalled.Soak = -1, -1
	for _, tt := range []struct {
		name    string
		harness conformance.TransportHarness
		want    string
		isLong  bool
	}{
		{"lost-connection", without, "set the harness's Flaky", false},
		{"redial", without, "set the harness's Flaky", true},
		{"redial", idle, "an outage, because links kept working", false},
		{"redial", brief, "a client that stops reconnecting after more than 2s", false},
		{"lost-connection", brief, "whether a link notices that its last frames were lost", false},
		{"lost-connection", clientKind{links: closesAtGap}.harness(), "a link stayed open without its last frames", true},
		{"lost-connection", stalled, "and Send blocked", false},
	} {
		if tt.isLong && testing.Short() {
			continue
		}
		if report, err := reportTransportCase(t, tt.name, tt.harness); err != nil || !strings.Contains(report, tt.want) {
			t.Errorf("case %s returned %v, and its report has no %q:\n%s", tt.name, err, tt.want, report)
		}
	}
}
