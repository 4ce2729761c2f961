// Command page tests the live page of package inspect in Chromium. It runs examples/cluster, opens the URL that the
// example prints, and then writes entries, partitions the cluster and kills a node. It fails if the page does not
// reflect those events, logs an error to the console, contacts another host, or has an accessibility violation
// according to axe-core, which it downloads with npm. It then tests editing, searching and scrolling on a small cluster,
// faults in clusters of other sizes, metadata, calls and topics that contain markup, and finally gossipd's page at a
// non-loopback address and behind a reverse proxy. Screenshots are saved in .ci/out/page.
//
//	go -C .ci/tools run ./page
//	go -C .ci/tools run ./page -picture ../../docs/page.png	# also updates the README's screenshot
//	go -C .ci/tools run ./page -chat	# tests the page of examples/centrifuge instead
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/chromedp/chromedp"
)

// root is the root of the repository, relative to .ci/tools, where the command runs.
const root = "../.."

const shots = root + "/.ci/out/page"

func main() {
	nodes := flag.Int("nodes", 7, "number of nodes to run, at least 4")
	picture := flag.String("picture", shots+"/picture.png", "output file for the README's screenshot")
	chat := flag.Bool("chat", false, "test the page of examples/centrifuge instead")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	if err := run(ctx, *nodes, *picture, *chat); err != nil {
		log.Fatal("page: ", err)
	}
}

func run(ctx context.Context, nodes int, picture string, chat bool) error {
	if err := os.MkdirAll(shots, 0o777); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "page")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	programs := []string{"examples/cluster", "examples/gossipd", "gossip/inspect/testdata/service"}
	if chat {
		programs = []string{"examples/centrifuge"}
	}
	for _, program := range programs { // built separately, because they are in different modules
		build := exec.CommandContext(ctx, "go", "-C", filepath.Join(root, program), "build", "-o", dir, ".")
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return fmt.Errorf("build %s: %w", program, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	axe, err := fetchAxe(ctx, dir)
	if err != nil {
		return err
	}
	if chat {
		return checkChat(ctx, dir, axe)
	}
	link, cluster, err := start(exec.CommandContext(ctx, filepath.Join(dir, "cluster"), "-nodes", strconv.Itoa(nodes)))
	if err != nil {
		return err
	}
	defer kill(cluster)
	ctx, closeBrowser := openBrowser(ctx)
	defer closeBrowser()
	if err := check(ctx, link, cluster, nodes, picture, axe); err != nil {
		return err
	}
	return errors.Join(checkUse(ctx, dir, axe), checkSizes(ctx, dir, axe), checkService(ctx, dir, axe), checkRemote(ctx, dir, axe))
}

// start starts a program that runs a cluster, and returns the URL that it prints.
func start(cmd *exec.Cmd) (link string, cluster *exec.Cmd, err error) {
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return "", nil, err
	}
	if err := cmd.Start(); err != nil {
		return "", nil, err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if link := regexp.MustCompile(`http://\S+`).FindString(lines.Text()); link != "" {
			return link, cmd, nil
		}
	}
	kill(cmd)
	return "", nil, fmt.Errorf("%s exited without printing the URL of its page", filepath.Base(cmd.Path))
}

// kill kills a process and waits for it to exit.
func kill(cmd *exec.Cmd) {
	cmd.Process.Kill()
	cmd.Wait()
}

// openBrowser returns a chromedp context. Chromium starts with the first action. Its resolver maps the test's host
// names and non-loopback address to 127.0.0.1, and resolves nothing else.
func openBrowser(ctx context.Context) (context.Context, context.CancelFunc) {
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"),
		chromedp.DisableGPU,
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("host-resolver-rules", "MAP "+address+" 127.0.0.1, MAP *.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's sandbox does not work as root
	}
	ctx, cancel := chromedp.NewExecAllocator(ctx, options...)
	ctx, cancelTab := chromedp.NewContext(ctx)
	return ctx, func() { cancelTab(); cancel() }
}
