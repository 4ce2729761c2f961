package syskeys_test

import (
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

func TestZone(t *testing.T) {
	for tiers, want := range map[string]string{
		"":                              "",
		"region=eu":                     "",
		"zone=":                         "",
		"zone=a":                        "a",
		"region=eu zone=a":              "eu/a",
		"region=eu zone=a rack=7 host=": "eu/a",
	} {
		l := new(gossippb.Locality)
		for tier := range strings.FieldsSeq(tiers) {
			key, value, _ := strings.Cut(tier, "=")
			l.Tiers = append(l.Tiers, &gossippb.Tier{Key: key, Value: value})
		}
		if got := syskeys.Zone(l); got != want {
			t.Errorf("Zone(%s) = %q, want %q", tiers, got, want)
		}
	}
}
