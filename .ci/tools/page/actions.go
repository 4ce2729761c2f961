package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

type action = chromedp.Action[chromedp.Void]

// see waits up to a minute for a JavaScript expression to become true in the page.
func see(expression string) action { return within(time.Minute, expression) }

// within waits up to limit for a JavaScript expression to become true in the page. The expression may call
// says(text) to search the page's text, count(selector) to count elements, and cells(selector) for the text of a row.
func within(limit time.Duration, expression string) action {
	const look = `new Promise(done => {
		const says = text => document.body.innerText.includes(text), count = selector => document.querySelectorAll(selector).length
		const cells = selector => document.querySelector(selector)?.innerText.replace(/\s+/g, ' ').trim() ?? ''
		const begin = performance.now(), look = () => {
			const seen = !!(%s), time = performance.now() - begin
			seen || time > %d ? done({seen, time}) : setTimeout(look, 50)
		}
		look()
	})`
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		r, err := chromedp.Evaluate[struct {
			Seen bool
			Time float64
		}](fmt.Sprintf(look, expression, limit.Milliseconds()), chromedp.EvalAwaitPromise)(ctx, t)
		if err == nil && !r.Seen {
			err = fmt.Errorf("timed out after %v waiting for %s", limit, expression)
		}
		fmt.Printf("%6.2f s  %s\n", r.Time/1000, strings.Join(strings.Fields(expression), " "))
		return err
	})
}

func click(selector string) action { return chromedp.Click(chromedp.CSS(selector)) }

func fill(selector, text string) action { return chromedp.SendKeys(chromedp.CSS(selector), text) }

// write writes an entry by posting directly to the page at link, bypassing the browser.
func write(link, key, value string) action {
	return post(link, url.Values{"key": {key}, "value": {value}, "ttl": {"1h"}})
}

// post posts a form directly to the page at link, bypassing the browser.
func post(link string, form url.Values) action {
	return chromedp.Func(func(context.Context, *chromedp.Target) error {
		resp, err := http.PostForm(link, form)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("post %q to %s: %s", form, link, resp.Status)
		}
		return nil
	})
}

// unfold expands all collapsed sections of the page.
func unfold() action {
	return chromedp.Evaluate[chromedp.Void](`document.querySelectorAll('details').forEach(d => { d.open = true })`)
}

// quick checks that the browser needs at most 100 ms to render one automatic refresh of the page. It uses the
// fastest of ten runs, because other processes compete for the CPU.
func quick() action {
	const update = `(async () => {
		const times = []
		for (let i = 0; i < 10; i++) {
			const text = await (await fetch(location.href)).text(), begin = performance.now()
			show(new DOMParser().parseFromString(text, 'text/html'))
			document.body.getBoundingClientRect()
			times.push(performance.now() - begin)
		}
		return Math.min(...times)
	})()`
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		ms, err := chromedp.Evaluate[float64](update, chromedp.EvalAwaitPromise)(ctx, t)
		if err == nil && ms > 100 {
			err = fmt.Errorf("the browser takes %.0f ms to apply a refresh, want at most 100", ms)
		}
		fmt.Printf("%6.3f s  the browser applies a refresh\n", ms/1000)
		return err
	})
}

// shoot takes full-page screenshots at phone and desktop widths, in dark and light mode. It fails if the page is
// wider than the screen or has an accessibility violation. The argument axe is the source of axe-core; if it is
// empty, the accessibility check is skipped.
func shoot(name, axe string) action {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		for _, width := range []int64{390, 1280} {
			for _, scheme := range []string{"dark", "light"} {
				file := filepath.Join(shots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme))
				if _, err := photo(file, width, scheme, "body")(ctx, t); err != nil {
					return err
				}
				if axe != "" {
					if _, err := audit(axe)(ctx, t); err != nil {
						return fmt.Errorf("%s, %s, %d pixels wide: %w", name, scheme, width, err)
					}
				}
				wide, err := chromedp.Evaluate[int64](`document.documentElement.scrollWidth`)(ctx, t)
				if err != nil {
					return err
				}
				if wide > width {
					return fmt.Errorf("%s: the page is %d pixels wide on a screen of %d", name, wide, width)
				}
			}
		}
		return nil
	})
}

// photo saves a screenshot of the page, from its top to the bottom of the element selected by the CSS selector
// "last". It resizes the viewport to that height.
func photo(file string, width int64, scheme, last string) action {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		if _, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
		}}); err != nil {
			return err
		}
		if _, err := chromedp.EmulateViewport(width, 844)(ctx, t); err != nil {
			return err
		}
		height, err := chromedp.Evaluate[int64](`scrollTo(0, 0), Math.ceil(document.querySelector('`+last+`').getBoundingClientRect().bottom)`)(ctx, t)
		if err != nil {
			return err
		}
		if _, err := chromedp.EmulateViewport(width, height)(ctx, t); err != nil {
			return err
		}
		// Finish any color transitions before taking the screenshot.
		if _, err := chromedp.Evaluate[chromedp.Void](`document.getAnimations().forEach(a => a.finish())`)(ctx, t); err != nil {
			return err
		}
		picture, err := chromedp.CaptureScreenshot()(ctx, t)
		if err != nil {
			return err
		}
		return os.WriteFile(file, picture, 0o644)
	})
}
