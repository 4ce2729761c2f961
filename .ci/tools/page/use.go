package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chromedp/chromedp"
)

// checkUse starts the examples/cluster binary in dir with five nodes, and uses its page as a person would, on a desktop and
// on a phone. It runs all cases, and returns the errors of those that fail.
func checkUse(ctx context.Context, dir, axe string) error {
	link, cluster, err := start(exec.CommandContext(ctx, filepath.Join(dir, "cluster"), "-nodes", "5"))
	if err != nil {
		return err
	}
	defer kill(cluster)
	// The page is that of node 2, which outlives node 1.
	link = strings.TrimSuffix(link, "1/") + "2/"
	killCluster := chromedp.Func(func(context.Context, *chromedp.Target) error { kill(cluster); return nil })
	const healthy = `says('The cluster is connected') && count('#network tr.alive') == 5`

	var keys []action
	for i := range 210 {
		keys = append(keys, write(link, fmt.Sprintf("item:%03d", i), "v"))
	}
	if err := chromedp.Do(ctx, keys...); err != nil {
		return err
	}

	return runCases(ctx, slices.Concat(textCases(link), draftCases(link), []useCase{
		{"events, calls, topics and zones", []action{
			desktop, chromedp.Navigate(link), see(healthy),
			soon(`count('#bands path') == 3 && cells('#member-2').includes('south') && cells('#events tbody tr').includes('joined')`),
			soon(`cells('#calls tbody tr').startsWith('hello made 1 0') && cells('#topics tbody tr').startsWith('greetings 1 3 ')`),
			click("button[value='0 Publish an event']"), soon(`says('Events published on this node: 2.')`),
			click("button[value='0 Call all nodes']"), soon(`cells('#calls tbody tr').startsWith('hello made 6 0')`),
			soon(`[...document.querySelectorAll('nav a[href^="#"]')].every(a => document.querySelector(a.hash + ' h2').innerText.startsWith(a.innerText))`),
			soon(membersFit), phone, soon(membersFit), shoot("greetings", axe),
		}},
		{"the root leads to the first page", []action{
			chromedp.Navigate(strings.TrimSuffix(link, "2/")), soon(`location.pathname == '/1/' && says('Node 1')`),
		}},
		{"close an entry", []action{
			desktop, chromedp.Navigate(link + "?q=item"), click(row("item:090") + " a"), soon(inView("#info h3")),
			script(`window.scrolled = document.querySelector('#infos .scroll').scrollTop`), click(`#info > p > a`),
			soon(`!count('#info') && scrolled > 0 && document.querySelector('#infos .scroll').scrollTop == scrolled &&
				document.activeElement.innerText == 'item:090' && ` + inView(row("item:090"))),
		}},
		{"edit and delete a key with a line break", editOddKey(link, "a\nb")},
		{"edit and delete a key with other control characters", editOddKey(link, "a\r\x00b")},
		{"route on a desktop", routeInView(link, desktop)},
		{"route on a phone", append(routeInView(link, phone), shoot("route-of-entry", axe))},
		{"next page", []action{
			desktop, chromedp.Navigate(link + "?q=item"), script(`document.querySelector('#infos .scroll').scrollTop = 1e6`),
			click(`#infos a[href*="after="]`), soon(inView(row("item:100"))),
			script(`document.querySelector('#infos .scroll').scrollTop = 1e6`),
			click(`#infos a[href*="after=item%3A199"]`), soon(inView(row("item:200"))),
		}},
		{"search through a refresh", []action{
			// The refresh arrives after the box has lost the focus, and before the search has begun.
			chromedp.Navigate(link), script(`(async () => {
				const page = new DOMParser().parseFromString(await (await fetch(location.href)).text(), 'text/html')
				q.value = 'item:007 '
				q.dispatchEvent(new Event('input', {bubbles: true}))
				show(page)
			})()`),
			soon(`q.value == 'item:007 ' && count('#infos tbody tr') == 1 && says('item:007')`),
		}},
		{"a proxy's page in place of another entry", []action{
			write(link, "proxy:old", "v"), write(link, "proxy:new", "v"), desktop, chromedp.Navigate(link + "?q=proxy:&key=proxy:old"),
			// The response is late enough to postpone the next refresh of the entries, if the page took it for one.
			script(`const direct = fetch
				window.fetch = async (address, options) => {
					if (!String(address).includes('key=proxy%3Anew')) return direct(address, options)
					window.fetch = (address, options) => (window.retry ??= String(address), direct(address, options))
					await new Promise(done => setTimeout(done, 500))
					return new Response('<h1>Please sign in</h1>')
				}`),
			click(row("proxy:new") + " a"), soon(`window.retry`), within(0, `!retry.includes('infos=no')`),
			soon(hasText("#info h3", "proxy:new")), click("#info button[name=delete]"),
			soon(`!count('` + row("proxy:new") + `') && count('` + row("proxy:old") + `')`),
		}},
		{"TTL none", []action{
			chromedp.Navigate(link), fill("#q", "forever"), click("#write summary"), fill("#write input[name=key]", "forever"),
			fill("#write input[name=ttl]", "none"), click("#write button"),
			soon(`document.querySelector('#info')?.innerText.includes('never') && q.value == 'forever'`),
		}},
		{"error on a phone", []action{
			phone, chromedp.Navigate(link), click("#write summary"), fill("#write input[name=key]", "k"),
			fill("#write input[name=ttl]", strings.Repeat("W", 60)), click("#write button"),
			soon(`says('the TTL must be') && trouble.scrollWidth <= trouble.clientWidth && ` + inView("#trouble")),
			soon(`[...document.querySelectorAll('button, summary, nav a')].filter(e => e.checkVisibility()).every(e => e.offsetHeight >= 44)`),
			soon(inView("#write input[name=key]") + " && " + inView("#write input[name=ttl]")),
			shoot("error", axe), phone,
			click("#dismiss"), soon(`!says('the TTL must be') && !dismiss.checkVisibility()`),
			click("#write button"), soon(`says('the TTL must be')`), fill("#q", "item"), soon(`!says('the TTL must be')`),
		}},
		{"one verdict in a partition", []action{
			desktop, chromedp.Navigate(link), see(healthy), click("#act button:nth-child(1)"),
			see(`says('split into 2 partitions')`),
			within(0, `document.querySelector('#verdict.error .headline')?.innerText.includes('split into 2 partitions')`),
			click("#act button:nth-child(2)"), see(healthy),
		}},
		{"kill the first node, forget it and restart it", []action{
			chromedp.Navigate(link), see(healthy), click("button[value='1 Kill']"),
			see(`document.querySelector('.headline').innerText.includes('1 member is not responding: node 1.')`),
			click("button[aria-label='Forget node 1']"),
			see(`!count('#member-1') && count("button[value='1 Restart']") && says('The cluster is connected')`),
			shoot("forgotten", axe), desktop, click("button[value='1 Restart']"), see(healthy),
		}},
		{"kill the page's own node", []action{
			desktop, chromedp.Navigate(link), see(healthy), click("button[value='2 Kill']"),
			soon(`cells('#member-2').includes('stopped') && live.innerText == 'Stopped' && getComputedStyle(network).filter != 'none'`),
			shoot("stopped", axe), desktop, click("button[value='2 Restart']"),
			see(healthy + ` && live.innerText == 'Live' && getComputedStyle(network).filter == 'none'`),
		}},
		{"hidden tab", []action{
			chromedp.Navigate(link), see(`document.title.startsWith('✓')`), setHidden(true), soon(`document.title == 'node 2: gossip'`),
			setHidden(false), soon(`document.title.startsWith('✓')`),
		}},
		{"stale data", []action{
			desktop, chromedp.Navigate(link), script(`scrollTo(0, 1e6)`), killCluster,
			see(`says('This node has not responded since')`), soon(`scrollY > innerHeight && ` + inView("#lost")),
			soon(`document.title == '? node 2: gossip'`),
		}},
	}))
}

// The screens on which the cases run.
var desktop, phone = chromedp.EmulateViewport(1280, 700), chromedp.EmulateViewport(360, 700)

// membersFit is true if the member table needs no horizontal scrolling.
const membersFit = `(e => e.scrollWidth <= e.clientWidth)(document.querySelector('#network .scroll'))`

// A useCase is a sequence of steps that does not depend on the other cases.
type useCase struct {
	name  string
	steps []action
}

// runCases runs all cases, and returns the errors of those that fail.
func runCases(ctx context.Context, cases []useCase) error {
	var errs []error
	for _, c := range cases {
		fmt.Println("---", c.name)
		ctx, cancel := context.WithTimeout(ctx, 90*time.Second) // a click waits for its element indefinitely
		if err := chromedp.Do(ctx, c.steps...); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", c.name, err))
		}
		cancel()
	}
	return errors.Join(errs...)
}

// row returns the selector of an entry's row in the list.
func row(key string) string { return `#infos tr[data-key="` + url.QueryEscape(key) + `"]` }

// setHidden tells the page that its tab has moved to the background or the foreground. A headless browser shows all tabs.
func setHidden(hidden bool) action {
	return script(fmt.Sprintf(`Object.defineProperty(document, 'hidden', {value: %t, configurable: true})
		document.dispatchEvent(new Event('visibilitychange'))`, hidden))
}

// editOddKey edits and then deletes a key that a form field cannot hold.
func editOddKey(link, key string) []action {
	return []action{
		write(link, key, "old"), chromedp.Navigate(link + "?key=" + url.QueryEscape(key)),
		click("#info summary"), script(`document.querySelector('#info textarea').value = 'new'`), click("#info form button"),
		soon(`document.querySelector('#info pre')?.textContent == 'new'`),
		chromedp.Navigate(link + "?key=" + url.QueryEscape(key)), soon(`document.querySelector('#info pre')?.textContent == 'new'`),
		click("#info button[name=delete]"), soon(`!count('#info')`),
		chromedp.Navigate(link + "?key=" + url.QueryEscape(key)), soon(`says('Entry not found')`),
	}
}

// routeInView selects an entry and then a member, both far from the diagram.
func routeInView(link string, screen action) []action {
	return []action{
		screen, chromedp.Navigate(link), click(`#infos a[href*="key=item%3A090"]`),
		soon(inView("#info svg") + ` && document.querySelector('#info use').getBBox().width > 100 && ` + inView("#info figcaption")),
		script(`document.getElementById('member-5').scrollIntoView()`), script(`document.querySelector('#member-5 a').click()`),
		soon(`says('Route of node:5') && ` + inView("#diagram svg")),
	}
}

// soon waits for a JavaScript expression that needs no more than one refresh to become true.
func soon(expression string) action { return within(15*time.Second, expression) }

// script evaluates a JavaScript expression, and waits for it if it is a promise.
func script(expression string) action {
	return chromedp.Evaluate[chromedp.Void](expression, chromedp.EvalAwaitPromise)
}

// inView returns a JavaScript expression that is true if the selected element is on the screen from top to bottom, and
// is neither covered nor scrolled out of its box.
func inView(selector string) string {
	return fmt.Sprintf(`(e => {
		const box = e?.getBoundingClientRect(), top = box && document.elementFromPoint(box.left + 12, box.top + box.height / 2)
		return box && box.top > -1 && box.bottom < innerHeight + 1 && (e.contains(top) || top == e.parentElement)
	})(document.querySelector('%s'))`, selector)
}
