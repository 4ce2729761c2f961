package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/chromedp/chromedp"
)

// textCases checks that the page at link shows keys and values as they were written.
func textCases(link string) []useCase {
	const spaced, persian = "👩\u200d💻 10\u00a0kg می\u200cخواهم", "سرور web-1 خاموش است!"
	var keys []action
	for _, k := range []struct{ key, shown string }{
		{key: "kc:1\ufe0f\u20e3"}, {key: "shake:🙂\u200d↔\ufe0f"}, {key: "ℹ\ufe0f"}, {key: "PDF\u200cها"},
		{key: "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f"},
		{key: "ad\u200dmin", shown: `ad\u200dmin`}, {key: "🏴\U000e0068\U000e007f", shown: `🏴\U000e0068\U000e007f`},
		{key: `ad\u200dmin`, shown: `ad\\u200dmin`}, {key: "a\nb", shown: `a\nb`}, {key: `a\nb`, shown: `a\\nb`},
	} {
		if k.shown == "" {
			k.shown = k.key
		}
		keys = append(keys, write(link, "text:"+k.key, "v"), chromedp.Navigate(link+"?q=text:"), soon(hasText(row("text:"+k.key)+" th", "text:"+k.shown)))
	}
	return []useCase{
		{"values as written", []action{
			write(link, "a-text", spaced), desktop, chromedp.Navigate(link + "?key=a-text"),
			soon(hasText("#info pre", spaced) + " && " + hasText(row("a-text")+" td", spaced)),
			write(link, "a-text", "\n\nthird"), soon(hasText("#info pre", "\n\nthird") + " && " + hasText("#info textarea", "\n\nthird")),
		}},
		{"keys as written", keys},
		{"right-to-left text", []action{
			write(link, "text:rtl", persian), desktop, chromedp.Navigate(link + "?q=text:&key=text:rtl"), click("#info summary"),
			click("#write summary"), fill("#write input[name=key]", "سرور 1"),
			soon(`count('` + row("text:rtl") + ` td bdi:dir(rtl), #info pre:dir(rtl), #info textarea:dir(rtl), #write input:dir(rtl)') == 4`),
			shoot("text", ""),
		}},
		{"a key that is the name of a part of the page", []action{
			write(link, "route", "v"), write(link, "route2", "v"), desktop, chromedp.Navigate(link + "?q=route&key=route"),
			soon(`(ids => new Set(ids).size == ids.length)([...document.querySelectorAll('[id]')].map(e => e.id))`),
			soon(`[...document.querySelectorAll('#infos tbody tr')].map(r => r.offsetWidth == r.parentElement.offsetWidth).join() == 'true,true'`),
		}},
	}
}

// draftCases checks that what the user has typed into the page at link outlasts the changes that another node makes.
func draftCases(link string) []useCase {
	other := strings.TrimSuffix(link, "2/") + "3/"
	const isKept = `(e => e?.value == 'old draft' && e == document.activeElement && e.selectionStart == 9)(document.querySelector('#info textarea'))`
	return []useCase{
		{"a draft outlasts its entry", []action{
			write(link, "draft", "old"), desktop, chromedp.Navigate(link + "?q=draft&key=draft"), click("#info summary"),
			script(`(e => { e.focus(); e.selectionStart = e.value.length })(document.querySelector('#info textarea'))`),
			chromedp.KeyEvent(" draft"), soon(isKept),
			write(other, "draft", "newer"), soon(hasText("#info pre", "newer") + " && " + isKept),
			write(other, "draft", "\x00"), soon(`count('#info .hex') && ` + isKept),
			post(other, url.Values{"delete": {"draft"}}), soon(`says('Entry not found') && ` + isKept),
			click("#info form button"), soon(hasText("#info pre", "old draft")),
		}},
		{"a form without a draft follows its entry", []action{
			write(link, "draft", "old"), write(link, "draft2", "second"), desktop, chromedp.Navigate(link + "?q=draft&key=draft"),
			click("#info summary"), fill("#info textarea", "x\b"),
			write(other, "draft", "newer"), soon(`document.querySelector('#info textarea').value == 'newer'`),
			fill("#info textarea", "x"), click(row("draft2") + " a"), soon(`document.querySelector('#info textarea').value == 'second'`),
		}},
	}
}

// hasText returns a JavaScript expression that is true if the selected element has exactly the given text.
func hasText(selector, text string) string {
	literal, _ := json.Marshal(text) // encoding a string cannot fail
	return fmt.Sprintf(`document.querySelector('%s')?.textContent == %s`, selector, literal)
}
