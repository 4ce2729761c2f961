package metrics_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestCallsByMethod(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Transport: net.Listen("a"),
			Configure: nodetest.Seeder(t, nil)})
		nodetest.Must(t, err)
		defer n.Close()
		c := metrics.New(n.Gossip, nil)
		for i := range 500 {
			_, _ = n.Call(t.Context(), n.GetNodeID(), fmt.Sprint("junk\n", i), nil)
		}
		nodetest.Must(t, n.Handle("get", func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
			time.Sleep(time.Millisecond)
			if len(request) == 0 {
				return nil, errors.New("no key")
			}
			return nil, nil
		}, nil))
		for _, request := range []string{"a", "b", ""} {
			_, _ = n.Call(t.Context(), n.GetNodeID(), "get", []byte(request))
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		_, _ = n.Call(canceled, n.GetNodeID(), "get", nil)
		expect(t, c, map[string]float64{
			`grapevine_method_calls_total{method="get",result="ok"}`:               2,
			`grapevine_method_calls_total{method="get",result="handler_error"}`:    1,
			`grapevine_method_calls_total{method="get",result="interrupted"}`:      1,
			`grapevine_method_requests_total{method="get",result="ok"}`:            2,
			`grapevine_method_requests_total{method="get",result="handler_error"}`: 1,
			`grapevine_method_requests_total{method="",result="no_handler"}`:       484,
			`grapevine_method_calls_total{method="get",result="unreachable"}`:      0, // so that rate sees the first failure
			`grapevine_method_requests_total{method="get",result="panic"}`:         0,
			`grapevine_method_requests_total{method="",result="panic"}`:            -1,
			`grapevine_call_duration_seconds{method="get"}`:                        4,
			`grapevine_call_handler_duration_seconds{method="get"}`:                3,
			`grapevine_call_handler_duration_seconds{method=""}`:                   -1,
			`grapevine_calls_total`:            504,
			`grapevine_members{state="alive"}`: 1,
		})
		names := 0
		for series := range gather(t, c) {
			if strings.HasPrefix(series, `grapevine_call_duration_seconds{method="junk`) {
				names++
			}
		}
		if names != 16 {
			t.Errorf("%d of 500 names without a handler have their own series, want 16", names)
		}
	})
}
