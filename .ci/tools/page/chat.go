package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/chromedp/chromedp"
)

// A chatServer is a server of examples/centrifuge.
type chatServer struct{ link, gossip string }

// startChat starts examples/centrifuge from dir with a server at each HTTP address, and waits until all accept clients.
func startChat(ctx context.Context, dir string, addrs []string, seeds ...string) ([]chatServer, *exec.Cmd, error) {
	args := append([]string{"-listen=127.0.0.1:0", "-http=" + strings.Join(addrs, ",")}, seeds...)
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "centrifuge"), args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}

	lines := bufio.NewReader(out)
	servers := make([]chatServer, len(addrs))
	for i := range servers {
		if _, err := fmt.Fscanf(lines, "%s gossips on %s\n", &servers[i].link, &servers[i].gossip); err != nil {
			kill(cmd)
			return nil, nil, fmt.Errorf("read the addresses of the chat: %w", err)
		}
	}
	return servers, cmd, nil
}

// checkChat tests the page of examples/centrifuge, whose binary is in dir. Ann uses one of three servers in one process.
// Bob, whose name, room and messages contain markup, uses a fourth server, which is killed and restarted.
func checkChat(ctx context.Context, dir, axe string) error {
	const anyPort = "127.0.0.1:0"
	three, cluster, err := startChat(ctx, dir, []string{anyPort, anyPort, anyPort})
	if err != nil {
		return err
	}
	defer kill(cluster)
	fourth, process, err := startChat(ctx, dir, []string{anyPort}, three[0].gossip)
	if err != nil {
		return err
	}
	defer func() { kill(process) }()

	ann, closeAnn := openBrowser(ctx)
	defer closeAnn()
	bob, closeBob := openBrowser(ctx)
	defer closeBob()
	var annErrors, bobErrors browserErrors
	if err := errors.Join(annErrors.listen(ann, three[2].link), bobErrors.listen(bob, fourth[0].link)); err != nil {
		return err
	}

	const (
		name   = `<b>bob</b>`
		markup = `<img src=x onerror=alert(1)>`
		room   = `<i>café</i> & #1`
	)
	in := func(browser context.Context, steps ...action) func() error {
		return func() error { return chromedp.Do(browser, steps...) }
	}
	say := func(text string) action {
		return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
			return chromedp.Do(ctx, fill("#send input", text), click("#send button"))
		})
	}
	users := func(n int) action { return see(fmt.Sprintf(`says('Connected to') && count('#users li') == %d`, n)) }
	link := func(s chatServer, name string) string {
		return s.link + "/?" + url.Values{"name": {name}, "room": {room}}.Encode()
	}
	restart := func() error {
		_, restarted, err := startChat(ctx, dir, []string{strings.TrimPrefix(fourth[0].link, "http://")}, three[0].gossip)
		if err == nil {
			process = restarted
		}
		return err
	}

	for _, step := range []func() error{
		in(ann, chromedp.Navigate(three[2].link), users(1), see(`says('guest-')`)),
		in(ann, chromedp.Navigate(link(three[2], "ann")), users(1)),
		in(bob, chromedp.Navigate(link(fourth[0], name)), users(2), say(markup), say(strings.Repeat("long", 40))),
		in(ann, users(2), see(`says('`+name+` `+markup+`') && says('longlong') && count('b, i, img') == 0`), say("Hello from another server")),
		in(bob, see(`says('ann Hello from another server') && count('#messages p') == 3`), shoot("chat", axe)),
		bobErrors.err, // From now on, Bob's browser logs its failures to connect.

		func() error { kill(process); return nil },
		in(bob, see(`says('Reconnecting') && count('#send button:disabled') == 1 && count('#users li') == 0`)),
		in(ann, users(1)),
		restart,
		in(bob, users(2), see(`says('You may have missed messages')`), say("I am back"), shoot("chat-reconnected", axe)),
		in(ann, users(2), see(`says('I am back') && !says('You may have missed messages')`)),

		in(bob, fill("#enter [name=room]", "2"), click("#enter button")),
		in(ann, within(15*time.Second, `count('#users li') == 1`)), // sooner than a ping would find that the page has gone
		annErrors.err,
	} {
		if err := step(); err != nil {
			return errors.Join(err, annErrors.err(), bobErrors.err())
		}
	}
	return nil
}
