package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A cluster is a set of node processes and the entries that all of them should hold.
type cluster struct {
	ctx    context.Context // kills all processes when canceled
	dir    string          // directory for the stores and logs of the nodes
	events chan event      // output of all nodes
	env    []string        // added to the environment of each node
	nodes  map[int]*node
	want   map[string]string // expected value of each key

	beforeGone func(n *node, key string) // if not nil, it is called before a key is removed from n.has
}

// A node is a process that runs a build of .ci/released/node.
type node struct {
	cmd      *exec.Cmd
	in       io.WriteCloser
	addr     string            // listen address; empty until the node prints it
	has      map[string]string // the node's entries, according to its output
	suspects map[int]bool      // the IDs of the nodes of which it has seen a suspicion
	removals int               // how often it has seen the deletion of a descriptor
	stats    *traffic          // response to the last "stats" command; nil until it arrives
	answer   string            // response to the last command that cluster.ask sent; empty until it arrives
	stopping bool              // whether stop was called, so that an exit is expected
	exited   bool
}

// An event is a line of output from a node or, if end is set, the end of its output.
type event struct {
	n    *node
	line string
	end  bool
}

// start runs program as node id, with all running nodes as its seeds, and waits until it is listening.
func (c *cluster) start(id int, program string) error {
	var seeds []string
	for _, n := range c.nodes {
		if !n.exited {
			seeds = append(seeds, n.addr)
		}
	}
	return c.startWith(id, program, nil, seeds...)
}

// startWith is like start, with the given seed addresses. It adds env to the environment of this node only.
func (c *cluster) startWith(id int, program string, env []string, seeds ...string) error {
	dir := filepath.Join(c.dir, strconv.Itoa(id))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	args := append([]string{strconv.Itoa(id), "127.0.0.1:0", dir}, seeds...)
	n := &node{cmd: exec.CommandContext(c.ctx, program, args...), has: map[string]string{}, suspects: map[int]bool{}}
	log, err := os.OpenFile(filepath.Join(c.dir, fmt.Sprint(id, ".log")), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	n.cmd.Stderr, n.cmd.Env = log, slices.Concat(os.Environ(), c.env, env)
	if n.in, err = n.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := n.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := n.cmd.Start(); err != nil {
		return err
	}
	if c.nodes == nil {
		c.nodes = map[int]*node{}
	}
	c.nodes[id] = n
	go func() {
		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 2*largeValue) // a line holds a whole value
		for lines.Scan() {
			c.events <- event{n: n, line: lines.Text()}
		}
		c.events <- event{n: n, end: true}
	}()
	return c.until(func() bool { return n.addr != "" })
}

// until processes the output of the nodes until done returns true.
func (c *cluster) until(done func() bool) error {
	for !done() {
		select {
		case e := <-c.events:
			if key, ok := strings.CutPrefix(e.line, "gone "); ok && c.beforeGone != nil {
				c.beforeGone(e.n, key)
			}
			if err := e.n.handle(e); err != nil {
				return err
			}
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
	return nil
}

func (n *node) handle(e event) error {
	f := strings.Fields(e.line)
	switch {
	case e.end && !n.stopping:
		n.exited = true
		return fmt.Errorf("%v exited unexpectedly", n.cmd.Args)
	case e.end:
		n.exited = true
	case len(f) == 2 && f[0] == "at":
		n.addr = f[1]
	case len(f) == 3 && f[0] == "is":
		n.has[f[1]] = f[2]
	case len(f) == 2 && f[0] == "suspect":
		id, err := strconv.Atoi(f[1])
		n.suspects[id] = true
		return err
	case len(f) == 2 && f[0] == "removed":
		n.removals++
	case len(f) == 3 && f[0] == "stats":
		n.stats = new(traffic)
		_, err := fmt.Sscan(f[1]+" "+f[2], &n.stats.infos, &n.stats.bytes)
		return err
	case len(f) == 2 && f[0] == "answer":
		n.answer = f[1]
	case len(f) == 2 && f[0] == "gone":
		delete(n.has, f[1])
	default:
		return fmt.Errorf("unexpected output from node: %q", e.line)
	}
	return nil
}

// put tells node id to write an entry, and records the expected value.
func (c *cluster) put(id int, key, value string) error { return c.putBy(id, "write", key, value) }

func (c *cluster) putBy(id int, command, key, value string) error {
	c.want[key] = value
	_, err := fmt.Fprintln(c.nodes[id].in, command, key, value)
	return err
}

func (c *cluster) drop(id int, key string) error {
	delete(c.want, key)
	_, err := fmt.Fprintln(c.nodes[id].in, "delete", key)
	return err
}

// write tells node id to write n entries.
func (c *cluster) write(id int, round string, n int) error {
	for i := range n {
		if err := c.put(id, key(id, round, i), strconv.Itoa(i)); err != nil {
			return err
		}
	}
	return nil
}

// agree waits until each node holds exactly the expected infos.
func (c *cluster) agree() error {
	return c.until(func() bool {
		// This runs after each line of output, so compare the values, which may be megabytes, only once all counts match.
		for _, n := range c.nodes {
			if len(n.has) != len(c.want) {
				return false
			}
		}
		for _, n := range c.nodes {
			if !maps.Equal(n.has, c.want) {
				return false
			}
		}
		return true
	})
}

// stop shuts node id down cleanly, or kills it if kill is set, and waits for it to exit.
func (c *cluster) stop(id int, kill bool) error {
	n := c.nodes[id]
	n.stopping = true
	end := n.in.Close
	if kill {
		end = n.cmd.Process.Kill
	}
	if err := end(); err != nil {
		return err
	}
	if err := c.until(func() bool { return n.exited }); err != nil {
		return err
	}
	if err := n.cmd.Wait(); err != nil && !kill {
		return fmt.Errorf("node %d: %w", id, err)
	}
	return nil
}

// wait waits for all processes to exit. The caller must cancel c.ctx first.
func (c *cluster) wait() {
	for _, n := range c.nodes {
		for !n.exited {
			if e := <-c.events; e.end {
				e.n.exited = true
			}
		}
		_ = n.cmd.Wait() // fails harmlessly if stop has already called Wait
	}
}
