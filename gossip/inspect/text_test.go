package inspect_test

import (
	"cmp"
	"html"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestOnlyDisguisesAreEscaped shows each text as a key and as a value.
func TestOnlyDisguisesAreEscaped(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		h := inspect.Handler(g, private)
		for _, c := range []struct{ text, key, value string }{ // an empty key or value means the text as written
			{text: "👩\u200d💻"},
			{text: "❤\ufe0f\u200d🔥"},
			{text: "می\u200cخواهم"},
			{text: "10\u00a0kg", key: `10\u00a0kg`},
			{text: "שלום\u200f!", key: `שלום\u200f!`},
			{text: "ad\u200dmin", key: `ad\u200dmin`},
			{text: "ad\u200cmin", key: `ad\u200cmin`},
			{text: "admin\ufe0f", key: `admin\ufe0f`},
			{text: "admin\u3164", key: `admin\u3164`},
			{text: "a\u202eb", key: `a\u202eb`, value: `a\u202eb`},
		} {
			add(t, g, c.text, c.text)
			pass(time.Second)
			page := html.UnescapeString(read(t, h, "/?key="+url.QueryEscape(c.text)))
			key, value := cmp.Or(c.key, c.text), cmp.Or(c.value, c.text)
			for _, want := range []string{`"exact">` + key + "</bdi></h3>", `"Value">` + value + "</pre>", "<bdi>" + value + "</bdi>"} {
				if !strings.Contains(page, want) {
					t.Errorf("the page of %+q does not have %+q", c.text, want)
				}
			}
		}
	})
}

func TestJSONHasNoControlCharacters(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		add(t, g, "k\u009b\x7f\u202e", "v")
		pass(time.Second)
		if got, want := read(t, inspect.Handler(g, private), "/infos.json?q=k"), `"k\u009b\u007f\u202e"`; !strings.Contains(got, want) {
			t.Errorf("infos.json is %+q, want %s in it", got, want)
		}
	})
}

func TestSearchIgnoresSurroundingSpaces(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		add(t, g, "flag:pay", "on")
		pass(time.Second)
		for _, target := range []string{"/?q=+pay+", "/infos.json?q=pay%C2%A0"} {
			if !strings.Contains(read(t, inspect.Handler(g, private), target), "flag:pay") {
				t.Errorf("GET %s does not find the key", target)
			}
		}
	})
}
