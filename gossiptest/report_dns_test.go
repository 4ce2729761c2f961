package gossiptest

import (
	"strings"
	"testing"
	"time"
)

func TestLookupAdviceSparesOtherResolvers(t *testing.T) {
	for message, want := range map[string]bool{
		"name resolver error: produced zero addresses":                      true,
		"last resolver error: produced zero addresses":                      true,
		"name resolver error: dns: A record lookup error: lookup n0: error": true,
		"name resolver error: grpcresolver: gossip: node is stopped":        false,
		"name resolver error: the registry is down":                         false,
	} {
		text := failing(t, func(s *Sim) { s.Error("rpc error: code = Unavailable desc = " + message) })
		if got := strings.Contains(text, "passthrough:///"); got != want {
			t.Errorf("the report advises passthrough: %v, want %v:\n%s", got, want, text)
		}
	}
}

// A lookup that waits for a simulated DNS server does not keep time from passing, so it cannot be the cause of a hang.
func TestLookupAdviceNamesOnlyTheCauseOfAHang(t *testing.T) {
	stack := func(id, state, function string) string {
		return "goroutine " + id + " [" + state + ", synctest bubble 1]:\n" + function + "()\n\t/src/file.go:1 +0x1"
	}
	lookup := stack("7", "select (durable)", "net.(*Resolver).lookupIPAddr")
	for cause, want := range map[string]bool{
		stack("8", "sync.Mutex.Lock", "example.com/orders.(*Service).Put"): false,
		stack("8", "IO wait", "net.(*Resolver).exchange"):                  true,
		stack("8", "syscall", "net.cgoLookupHostIP"):                       true,
	} {
		st, why := newStall("1"), ""
		for i := 0; why == "" && i < 100; i++ {
			why = st.judge(time.Second, defaultHangTimeout, []string{lookup, cause})
		}
		if got := strings.Contains(why, "asking a DNS server"); why == "" || got != want {
			t.Errorf("the report blames DNS: %v, want %v:\n%s", got, want, why)
		}
	}
}
