package main

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/chromedp/chromedp"
)

// checkSizes runs the examples/cluster binary in dir once for each case that needs a cluster of its own, and returns the
// errors of the cases that fail.
func checkSizes(ctx context.Context, dir, axe string) error {
	partition, heal := click("button[value='0 Partition the network']"), click("button[value='0 Heal the network']")
	const (
		isSplit  = `document.querySelector('#verdict.error .headline')?.innerText.includes('The cluster is split into 2 partitions.')`
		lines    = `count('#route path')`
		hasGaps  = `says('Parts of the route are unknown')`
		selected = "?key=k"
	)
	var errs []error
	for _, c := range []struct {
		args  string
		steps func(link string) []action
	}{
		{"-nodes 1", func(link string) []action {
			return []action{
				write(link, "k", "v"), chromedp.Navigate(link + selected), soon(`says('Route: the only running node has it.')`),
				click("#info summary"), script(`document.querySelector('#info input[name=ttl]').value = '-1h'`), click("#info form button"),
				soon(`says('the TTL must be none, or a positive number')`),
				chromedp.Navigate(link + "?key=node:1"), soon(`count('#info dl') && !count('#info button')`),
			}
		}},
		{"-nodes 3", func(link string) []action {
			return []action{
				partition, see(isSplit), click("button[aria-label='Forget node 3']"),
				see(`!count('#member-3') && says('Cut off from this node: node 3.') && ` + isSplit),
				shoot("lone", axe), desktop, heal, see(`says('The cluster is connected') && count('#network tr.alive') == 3`),
			}
		}},
		{"-kill 2", func(string) []action {
			return []action{see(`says('2 members are not responding: node 2, node 4.') && !says('not ready') && !says('bootstrap')`), soon(membersFit)}
		}},
		{"-nodes 30", func(link string) []action {
			return []action{
				write(link, "k", "v"), chromedp.Navigate(link + selected), see(`says('all 30 nodes have it')`),
				partition, see(`says('The cluster is split')`), heal,
				see(`!says('The cluster is split') && ` + hasGaps + ` == (` + lines + ` < 29)`), shoot("gaps", axe),
			}
		}},
	} {
		link, cluster, err := start(exec.CommandContext(ctx, filepath.Join(dir, "cluster"), strings.Fields(c.args)...))
		if err != nil {
			return err
		}
		errs = append(errs, runCases(ctx, []useCase{{c.args, append([]action{desktop, chromedp.Navigate(link)}, c.steps(link)...)}}))
		kill(cluster)
	}
	return errors.Join(errs...)
}
