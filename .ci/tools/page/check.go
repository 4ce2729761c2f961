package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// check exercises the live page at the URL link. The argument cluster is the examples/cluster process, which runs n
// nodes, and the page belongs to node 1. At the end, check kills that process. It saves the README's screenshot to
// the file named by picture. The argument axe is the source code of the accessibility checker axe-core.
func check(ctx context.Context, link string, cluster *exec.Cmd, n int, picture, axe string) error {
	var t browserErrors
	if err := t.listen(ctx, link); err != nil {
		return err
	}
	healthy := fmt.Sprintf(`says('The cluster is connected') && count('.dot') == %[1]d && count('.dot.alive') == %[1]d &&
		count('#network tr.alive') == %[1]d && !says('partitions.')`, n)
	const hostile = `<img src=x onerror=alert(1)>`
	last := strings.TrimSuffix(link, "1/") + fmt.Sprint(n, "/")

	steps := []action{
		chromedp.Navigate(link),
		see(healthy),
		shoot("healthy", axe),
		quick(),

		write(last, hostile, "<script>alert(2)</script>"),
		see(`says('` + hostile + `') && says('<script>alert(2)</script>')`),

		click("#write summary"),
		fill("#write input[name=key]", "motd"),
		fill("#write textarea", "Maintenance at noon"),
		click("#write button"),
		see(fmt.Sprintf(`says('all %d nodes have it')`, n)),
		shoot("route", axe),
		photo(picture, 1200, "light", "#network"),
		unfold(),
		shoot("unfolded", axe),
		chromedp.Navigate(last + "?key=motd"),
		see(`says('Maintenance at noon')`),
		chromedp.Navigate(link),
	}
	faults := []action{
		click("#act button:nth-child(1)"),
		see(`says('The cluster is split into 2 partitions.')`),
		see(`says('are not responding') && count('.dot.failed') > 0 && count('.dot.failed') == count('#network tr.failed')`),
		shoot("partitioned", axe),
		click("#act button:nth-child(2)"),
		see(healthy),

		click("button[value='3 Kill']"),
		within(10*time.Second, `count('#dot-3:not(.alive)') && count('#member-3:not(.alive)')`),
		see(`says('1 member is not responding: node 3.') && document.activeElement.value == '3 Kill'`),
		shoot("killed", axe),
		click("button[value='3 Restart']"),
		see(healthy),
	}
	if n <= 20 { // larger clusters in one process are too slow to reconnect
		steps = append(steps, faults...)
	}
	if err := chromedp.Do(ctx, steps...); err != nil {
		return errors.Join(err, t.err(), chromedp.Do(ctx, shoot("failure", "")))
	}
	if err := t.err(); err != nil {
		return err
	}
	const silent = `says('This node has not responded since')`
	for _, step := range []struct {
		signal os.Signal
		want   action
	}{
		{syscall.SIGSTOP, within(25*time.Second, silent)}, // simulates a hung process
		{syscall.SIGCONT, see(`!` + silent)},
	} {
		if err := cluster.Process.Signal(step.signal); err != nil {
			return err
		}
		if err := chromedp.Do(ctx, step.want); err != nil {
			return err
		}
	}
	kill(cluster)
	return chromedp.Do(ctx, see(silent), shoot("gone", axe))
}

// browserErrors collects everything that the page must not cause: console messages, exceptions, dialogs, and
// requests to other hosts.
type browserErrors struct {
	mu    sync.Mutex // guards lines
	lines []string
}

// listen starts collecting errors from the browser that shows the page at link.
func (t *browserErrors) listen(ctx context.Context, link string) error {
	home, err := url.Parse(link)
	if err != nil {
		return err
	}
	return chromedp.Listen(ctx, func(event any) {
		var line string
		switch e := event.(type) {
		case *log.EventEntryAdded:
			line = e.Entry.Text + " " + e.Entry.URL
		case *runtime.EventExceptionThrown:
			line = (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error()
		case *runtime.EventConsoleAPICalled:
			line = fmt.Sprintf("call to console.%s", e.Type)
		case *page.EventJavascriptDialogOpening:
			line = "a dialog: " + e.Message
		case *network.EventRequestWillBeSent:
			if u, err := url.Parse(e.Request.URL); err != nil || u.Host != home.Host {
				line = "a request to " + e.Request.URL
			}
		}
		if line != "" {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.lines = append(t.lines, line)
		}
	})
}

func (t *browserErrors) err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lines == nil {
		return nil
	}
	return errors.New("in the browser:\n" + strings.Join(t.lines, "\n"))
}
