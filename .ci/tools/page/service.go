package main

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"

	"github.com/chromedp/chromedp"
)

// checkService runs the binary of gossip/inspect/testdata/service in dir, and checks that its page shows metadata, calls
// and topics, and shows their markup as text. It checks both the first rendering and the updates by the page's script.
func checkService(ctx context.Context, dir, axe string) error {
	link, service, err := start(exec.CommandContext(ctx, filepath.Join(dir, "service")))
	if err != nil {
		return err
	}
	defer kill(service)
	ctx, closeTab := chromedp.NewContext(ctx) // a tab of its own, so that the errors of other pages do not count
	defer closeTab()
	var t browserErrors
	if err := t.listen(ctx, link); err != nil {
		return err
	}
	const (
		inert  = ` && count('img') == 0 && count('script') == 1`
		method = `<img src=x onerror=alert("method")>`
	)
	has := func(id, text string) string {
		return `document.getElementById('` + id + `')?.innerText.includes('` + text + `')`
	}
	choose := func(name string) action {
		return chromedp.Evaluate[chromedp.Void](`[...document.querySelectorAll('#network th a')].find(a => a.innerText == '` + name + `').click()`)
	}
	err = chromedp.Do(ctx,
		chromedp.EmulateViewport(1280, 844),
		chromedp.Navigate(link),
		see(has("network", `"></bdi><img src=x onerror=alert("meta")>`)+` && `+has("network", "4,096 bytes")+inert),
		see(`[...document.querySelectorAll('#network th a')].every(a => a.getClientRects().length == 1)`), // names do not wrap
		see(has("calls", method)+` && `+has("counters", "None.")+inert),
		see(has("topics", "cache/flush")+` && count('#topics tbody tr') == 2 && `+has("infos", `alert("topic")`)+inert),
		soon(membersFit),
		choose("long"),
		see(has("meta", "xthe end")+` && document.documentElement.scrollWidth <= innerWidth`),
		choose("binary"),
		see(has("meta", "|...........<img>|")+inert+` && `+membersFit),

		chromedp.Evaluate[chromedp.Void](`fetch('break', {method: 'POST'})`),
		see(has("network", `<script>alert("update")</script>`)+inert),
		see(has("verdict", `Calls of "`+method+`" from this node are failing: handler error.`)+inert),
		see(has("counters", `</td><script>alert("error")</script>`)+` && !`+has("counters", "None.")+inert),
		shoot("service", axe),
	)
	if err != nil {
		return errors.Join(err, t.err(), chromedp.Do(ctx, shoot("failure", "")))
	}
	return t.err()
}
