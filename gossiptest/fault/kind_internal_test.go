package fault

import (
	"slices"
	"testing"
)

// A network fault without a target would pass for a fault of the hosts, and gossiptest.Weather would refuse it.
func TestEveryKindHasATarget(t *testing.T) {
	for _, k := range Kinds() {
		if specs[k].target == 0 {
			t.Errorf("%v has no target in specs, want onNetwork or onHosts", k)
		}
	}
}

func TestOfNetwork(t *testing.T) {
	network := []Kind{
		Partition, OneWay, Flap, Slow, Loss, Burst, Bandwidth, Datagrams, Duplicate, Reorder, HostRate, LinkRate, MTU, Firewall,
	}
	for _, k := range append(Kinds(), 0, 200) {
		if got, want := k.OfNetwork(), slices.Contains(network, k); got != want {
			t.Errorf("%v.OfNetwork() = %t, want %t", k, got, want)
		}
	}
}
