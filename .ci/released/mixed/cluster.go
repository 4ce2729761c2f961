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
	"strconv"
	"strings"
)

// cluster is the nodes and what each of them should hold.
type cluster struct {
	ctx    context.Context // ends all processes
	dir    string          // of stores and logs
	events chan event      // what the nodes print
	env    []string        // added to the environment of each node
	nodes  map[int]*node
	want   map[string]string // by key
}

// node is a process that runs one.
type node struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	addr  string            // "": not known yet
	has   map[string]string // what it has printed
	stats *traffic          // the answer to the last "stats" command; nil until it arrives
	asked bool              // to end
	ended bool
}

// event is a line that a node has printed, or its end.
type event struct {
	n    *node
	line string
	end  bool
}

// start starts a node with the addresses of all others, and returns once it listens.
func (c *cluster) start(id int, program string) error {
	folder := filepath.Join(c.dir, strconv.Itoa(id))
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	args := []string{strconv.Itoa(id), "127.0.0.1:0", folder}
	for _, n := range c.nodes {
		if !n.ended {
			args = append(args, n.addr)
		}
	}
	n := &node{cmd: exec.CommandContext(c.ctx, program, args...), has: map[string]string{}}
	log, err := os.OpenFile(filepath.Join(c.dir, fmt.Sprint(id, ".log")), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	n.cmd.Stderr, n.cmd.Env = log, append(os.Environ(), c.env...)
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
		for lines.Scan() {
			c.events <- event{n: n, line: lines.Text()}
		}
		c.events <- event{n: n, end: true}
	}()
	return c.until(func() bool { return n.addr != "" })
}

// until reads what the nodes print, line by line, until done returns true.
func (c *cluster) until(done func() bool) error {
	for !done() {
		select {
		case e := <-c.events:
			if err := e.n.hear(e); err != nil {
				return err
			}
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
	return nil
}

func (n *node) hear(e event) error {
	f := strings.Fields(e.line)
	switch {
	case e.end && !n.asked:
		n.ended = true
		return fmt.Errorf("%v has ended by itself", n.cmd.Args)
	case e.end:
		n.ended = true
	case len(f) == 2 && f[0] == "at":
		n.addr = f[1]
	case len(f) == 3 && f[0] == "is":
		n.has[f[1]] = f[2]
	case len(f) == 3 && f[0] == "stats":
		n.stats = new(traffic)
		_, err := fmt.Sscan(f[1]+" "+f[2], &n.stats.infos, &n.stats.bytes)
		return err
	case len(f) == 2 && f[0] == "gone":
		delete(n.has, f[1])
	default:
		return fmt.Errorf("node program prints %q", e.line)
	}
	return nil
}

// put has a node write an info, and drop delete one.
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

// write has a node write n infos.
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
		for _, n := range c.nodes {
			if !maps.Equal(n.has, c.want) {
				return false
			}
		}
		return true
	})
}

// stop ends a node, as a crash would if it is killed.
func (c *cluster) stop(id int, kill bool) error {
	n := c.nodes[id]
	n.asked = true
	end := n.in.Close
	if kill {
		end = n.cmd.Process.Kill
	}
	if err := end(); err != nil {
		return err
	}
	if err := c.until(func() bool { return n.ended }); err != nil {
		return err
	}
	if err := n.cmd.Wait(); err != nil && !kill {
		return fmt.Errorf("node %d: %w", id, err)
	}
	return nil
}

// wait returns once all processes have ended, which the end of ctx makes them.
func (c *cluster) wait() {
	for _, n := range c.nodes {
		for !n.ended {
			if e := <-c.events; e.end {
				e.n.ended = true
			}
		}
		_ = n.cmd.Wait() // an error where stop has waited already
	}
}
