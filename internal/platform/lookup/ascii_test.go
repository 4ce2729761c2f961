package lookup_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
)

func TestASCII(t *testing.T) {
	for host, want := range map[string]string{
		"Node_1.Example.":               "Node_1.Example.",
		"bücher.example":                "xn--bcher-kva.example",
		"BÜCHER.example.:7946":          "xn--bcher-kva.example.:7946",
		"_gossip._tcp.例え.テスト":           "_gossip._tcp.xn--r8jz45g.xn--zckzah",
		"db.bücher:7946":                "db.xn--bcher-kva:7946",
		"bu\u0308cher.example":          "xn--bcher-kva.example", // a combining accent, as macOS may store it
		"db.BU\u0308CHER:7946":          "db.xn--bcher-kva:7946",
		"ｄｂ。example":                    "db.example",
		"straße.example":                "xn--strae-oqa.example",
		"[fe80::1%eth0]:7946":           "[fe80::1%eth0]:7946",
		"a\u00a0b.example":              "a\u00a0b.example", // not a host name
		"ü\r\nHost: other.example:7946": "ü\r\nHost: other.example:7946",
		"":                              "",
	} {
		if got := lookup.ASCII(host); got != want {
			t.Errorf("ASCII(%q) = %q, want %q", host, got, want)
		}
	}
}
