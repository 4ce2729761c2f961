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
			{text: "kc:1\ufe0f\u20e3"},
			{text: "shake:🙂\u200d↔\ufe0f"},
			{text: "ℹ\ufe0f ‼\ufe0f ©\ufe0e 〰\ufe0f"},
			{text: "⛹🏽\u200d♀\ufe0f 🏳\ufe0f\u200d🌈 🇩🇪"},
			{text: "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f"},
			{text: "PDF\u200cها"},
			{text: "۱۴۰۰\u200cها"},
			{text: "क्\u200dष क्\u200cष ශ්\u200dරී র\u200d্য അവന്\u200d"},
			{text: "葛\U000e0100城"},
			{text: "🏴\U000e0068\U000e0069\U000e007f", key: `🏴\U000e0068\U000e0069\U000e007f`},
			{text: "a\U000e0068", key: `a\U000e0068`},
			{text: "1\ufe0f", key: `1\ufe0f`},
			{text: "é\ufe0f", key: `é\ufe0f`},
			{text: "❤\ufe0f\ufe0f", key: `❤\ufe0f\ufe0f`},
			{text: "😀\ufe01", key: `😀\ufe01`},
			{text: "😀\u200d", key: `😀\u200d`},
			{text: "a\u200d😀", key: `a\u200d😀`},
			{text: "a\u200d🏽", key: `a\u200d🏽`},
			{text: "👩\u200d\u200d💻", key: `👩\u200d\u200d💻`},
			{text: "ад\u200cмин", key: `ад\u200cмин`},
			{text: "سرور\u200c", key: `سرور\u200c`},
			{text: "می\u200c\u200cخواهم", key: `می\u200c\u200cخواهم`},
			{text: "a\u200bb\u2800\u034f", key: `a\u200bb\u2800\u034f`},
			{text: "10\u00a0kg", key: `10\u00a0kg`},
			{text: "שלום\u200f!", key: `שלום\u200f!`},
			{text: "ad\u200dmin", key: `ad\u200dmin`},
			{text: "ad\u200cmin", key: `ad\u200cmin`},
			{text: "admin\ufe0f", key: `admin\ufe0f`},
			{text: "admin\u3164", key: `admin\u3164`},
			{text: "a\u202eb", key: `a\u202eb`, value: `a\u202eb`},
			{text: `a\u200bb`, key: `a\\u200bb`},
			{text: `a\nb`, key: `a\\nb`},
			{text: "a\\\u200bb", key: `a\\\u200bb`},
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

func TestDistinctKeysLookDistinct(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		for key, shown := range map[string]string{
			"a\nb": `a\nb`, `a\nb`: `a\\nb`, "a\tb": `a\tb`, `a\tb`: `a\\tb`,
		} {
			add(t, g, key, "v")
			pass(time.Second)
			wantCounts(t, h, "/?key="+url.QueryEscape(key), map[string]int{
				`"exact">` + shown + "</bdi></h3>": 1, `"exact">` + shown + "</bdi></a>": 1, `aria-label="Delete ` + shown + `"`: 1,
			})
		}
	})
}

// TestLongTextsAreCutBetweenCharacters moves a character that has several code points across the places where the list cuts
// keys and values.
func TestLongTextsAreCutBetweenCharacters(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		const family = "👨\u200d👩\u200d👧"
		for n := range 20 {
			padding := strings.Repeat("x", n)
			text := padding + strings.Repeat(family, 30) + padding
			add(t, g, text, text)
		}
		pass(time.Second)
		list := strings.ReplaceAll(read(t, inspect.Handler(g, private), "/?q="+url.QueryEscape(family)), family, "")
		if strings.ContainsAny(list, family) || strings.Contains(list, `\u200d`) {
			t.Error("the list shows a part of an emoji")
		}
		if got := strings.Count(list, "…</bdi>"); got < 20 {
			t.Errorf("%d values end in an ellipsis, want 20", got)
		}
	})
}

// TestTextKeepsItsLayout checks the markup on which browsers depend for the direction and the first line of a text.
func TestTextKeepsItsLayout(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		add(t, g, "k", "\nسرور")
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		wantCounts(t, h, "/?key=k", map[string]int{
			`<pre dir="auto" tabindex="0" aria-label="Value">` + "\n\nسرور</pre>": 1,
			`<textarea name="value" dir="auto"`:                                   2,
		})
		w := post(h, "/", url.Values{"key": {"k"}, "value": {""}, "ttl": {`<b>"سرور!`}})
		if got, want := errorText(w), `not <bdi>&#34;&lt;b&gt;\&#34;سرور!&#34;</bdi></p>`; !strings.HasSuffix(got, want) {
			t.Errorf("the error is %s, want it to end in %s", got, want)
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
