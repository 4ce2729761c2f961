package grpctest_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestAllowLeaks checks that the report names the package that leaks goroutines, and that the test passes once that
// package is allowed.
func TestAllowLeaks(t *testing.T) {
	const library = "google.golang.org/grpc/internal/grpcsync"
	for _, allowed := range [][]string{nil, {"example.org/other", library}} {
		text := gossiptest.Failure(t, 2, func(s *gossiptest.Sim) {
			s.AllowLeaks(allowed...)
			if _, err := grpc.NewClient("passthrough:n1", grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
				s.Fatal(err)
			}
			s.RunFor(time.Second)
		})
		names := strings.Contains(text, `call Sim.AllowLeaks("`+library+`").`)
		if names != (allowed == nil) || text == "" != (allowed != nil) {
			t.Errorf("with %q, the failure is %q", allowed, text)
		}
	}
}
