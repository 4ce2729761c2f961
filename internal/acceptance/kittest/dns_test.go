package kittest

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestLookups checks that lookups in a run find the hosts and nothing else, in several runs of a process.
func TestLookups(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		for name, want := range map[string]string{"n0": "10.0.0.0", "n258": "10.0.1.2", "n": "", "m1": "", "n1.invalid": "", "10.0.0.7": "10.0.0.7"} {
			got, err := gossiptest.HostResolver().LookupHost(context.Background(), name)
			if want != "" && !slices.Equal(got, []string{want}) {
				s.Errorf("%s is at %q, %v, want %s", name, got, err, want)
			}
			if missing, ok := errors.AsType[*net.DNSError](err); want == "" && (!ok || !missing.IsNotFound) {
				s.Errorf("%s is at %q, %v, want no such host", name, got, err)
			}
		}
	})
}

// TestPortLookups checks that the first run leaves no state in package net that the second cannot use.
func TestPortLookups(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		if got, err := new(net.Resolver).LookupPort(s.Context(), "tcp", "https"); got != 443 {
			s.Errorf("LookupPort(https) = %d, %v, want 443", got, err)
		}
		if _, err := net.ResolveIPAddr("ip:icmp", "127.0.0.1"); err != nil {
			s.Error(err)
		}
	})
}
