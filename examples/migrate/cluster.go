package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// healthTimeout covers several of the state exchanges with which memberlist repairs a lost broadcast.
const healthTimeout = 2 * time.Minute

// A cluster runs the member processes, and checks what they report.
type cluster struct {
	options
	secret []byte

	mu        sync.Mutex // guards the reports of the processes
	running   []*process // by index
	all       []*process // including those that have stopped
	checkedAt time.Time  // the broadcasts before this time have arrived
}

type process struct {
	settings
	cmd   *exec.Cmd
	stdin io.Closer
	ended chan struct{} // closed at the end of the output

	// The process stopped at stoppedAt, and the last check before that covered the time up to checkedAt. Both are zero
	// while it runs.
	stoppedAt, checkedAt time.Time

	sent, gone []event // the first element of sent marks the end of the start
	received   map[string]bool
}

// replace stops member i if it runs, and starts it in the given stage.
func (c *cluster) replace(i int, next stage) error {
	if i == len(c.running) {
		c.running = append(c.running, nil)
	} else if err := c.stop(c.running[i]); err != nil {
		return err
	}
	set := settings{Name: fmt.Sprint("node", i+1), Stage: next, Port: c.port + i, Key: c.secret}
	for j := range c.running {
		set.Seeds = append(set.Seeds, fmt.Sprint("127.0.0.1:", c.port+j))
	}
	text, err := json.Marshal(set)
	if err != nil {
		return err
	}
	p := &process{settings: set, cmd: exec.Command(os.Args[0]), ended: make(chan struct{}), received: make(map[string]bool)}
	p.cmd.Env, p.cmd.Stderr = append(os.Environ(), memberVariable+"="+string(text), "GRAPEVINE_MODE="+string(next)), os.Stderr
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := p.cmd.Start(); err != nil {
		return err
	}
	c.running[i], c.all = p, append(c.all, p)
	go c.read(p, json.NewDecoder(out))
	return nil
}

func (c *cluster) read(p *process, lines *json.Decoder) {
	defer close(p.ended)
	for e := (event{}); lines.Decode(&e) == nil; e = (event{}) {
		c.mu.Lock()
		switch {
		case e.Sent != "":
			p.sent = append(p.sent, e)
		case e.Gone != "":
			p.gone = append(p.gone, e)
		default:
			p.received[e.Received] = true
		}
		c.mu.Unlock()
	}
}

func (c *cluster) stop(p *process) error {
	p.stoppedAt, p.checkedAt = time.Now(), c.checkedAt
	if c.kill {
		p.kill()
		return nil
	}
	p.stdin.Close()
	<-p.ended
	return p.cmd.Wait()
}

// kill ends the process, unless it has already ended.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.ended
	_ = p.cmd.Wait()
}

func (c *cluster) close() {
	for _, p := range c.all {
		p.kill()
	}
}

// awaitHealthy waits until all member lists are right, and the broadcasts so far have arrived.
func (c *cluster) awaitHealthy() (err error) {
	for c.checkedAt = time.Now(); time.Since(c.checkedAt) < healthTimeout; time.Sleep(50 * time.Millisecond) {
		if err := c.checkFailures(); err != nil {
			return err
		}
		if err = c.checkMembers(); err != nil {
			continue
		}
		_, lost := c.deliveries(byGrapevine)
		if len(lost) == 0 {
			return nil
		}
		err = fmt.Errorf("%d deliveries were lost, such as %s", len(lost), lost[0])
	}
	return err
}

// checkFailures returns an error if a member has exited, or was reported as gone while it was running.
func (c *cluster) checkFailures() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.running {
		select {
		case <-p.ended:
			return fmt.Errorf("%v has exited", p)
		default:
		}
	}
	for _, observer := range c.all {
		for _, e := range observer.gone {
			for _, p := range c.all {
				if p.Name == e.Gone && p.ranAt(e.At, p.stoppedAt) {
					return fmt.Errorf("%v has reported %v as gone, %v after its start", observer, p, e.At.Sub(p.sent[0].At))
				}
			}
		}
	}
	return nil
}

// ranAt reports whether t is after the start of the process, and before end unless that is zero.
func (p *process) ranAt(t, end time.Time) bool {
	return len(p.sent) > 0 && !t.Before(p.sent[0].At) && (end.IsZero() || t.Before(end))
}

func (c *cluster) checkMembers() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	want := make(map[string]string)
	var wantLegacy []string
	for _, p := range c.running {
		want[p.Name] = string(p.Stage)
		if p.Stage == legacy {
			wantLegacy = append(wantLegacy, p.Name)
		}
	}
	slices.Sort(wantLegacy)
	for _, p := range c.running {
		if len(p.sent) == 0 || p.sent[len(p.sent)-1].At.Before(c.checkedAt) {
			return fmt.Errorf("%v does not report", p)
		}
		if e := p.sent[len(p.sent)-1]; !maps.Equal(e.Members, want) || p.Stage == bridge && !slices.Equal(e.Legacy, wantLegacy) {
			return fmt.Errorf("%v has the members %v and the legacy members %v, want %v and %v", p, e.Members, e.Legacy, want, wantLegacy)
		}
	}
	return nil
}

// A route is the way in which a broadcast reaches one member. Only byGrapevine is reliable.
type route int

const (
	byGrapevine route = iota
	besideLegacy
	fromLegacy
	toLegacy
)

// routeOf returns the route of the broadcast e. A bridge that lists a legacy member may leave a broadcast to memberlist's
// gossip. A new bridge lists all others as legacy members until it has a link.
func routeOf(e event, from, to stage) route {
	switch {
	case to == legacy:
		return toLegacy
	case from == legacy:
		return fromLegacy
	case to == bridge && len(e.Legacy) > 0:
		return besideLegacy
	}
	return byGrapevine
}

// deliveries counts the deliveries that are due by the route r. None is due in the last moments of its
// receiver, or of a sender that was killed.
func (c *cluster) deliveries(r route) (due int, lost []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, from := range c.all {
		for _, to := range c.all {
			if from == to {
				continue
			}
			for _, e := range from.sent {
				bothRan := to.ranAt(e.At, to.checkedAt) && (!c.kill || from.ranAt(e.At, from.checkedAt))
				if routeOf(e, from.Stage, to.Stage) == r && e.At.Before(c.checkedAt) && bothRan {
					due++
					if !to.received[e.Sent] {
						lost = append(lost, fmt.Sprintf("%s from %v to %v", e.Sent, from, to))
					}
				}
			}
		}
	}
	return due, lost
}

func (c *cluster) summary() string {
	time.Sleep(time.Second) // lets memberlist finish gossiping
	lost := func(r route) string {
		due, lost := c.deliveries(r)
		return fmt.Sprintf("%d of %d", len(lost), due)
	}
	return fmt.Sprintf("No running member was reported as failed.\nLost deliveries: %s between upgraded members. "+
		"By memberlist's gossip: %s to upgraded members, and %s to legacy members. Between bridges beside a legacy member: %s.",
		lost(byGrapevine), lost(fromLegacy), lost(toLegacy), lost(besideLegacy))
}

func (c *cluster) String() string {
	var line strings.Builder
	for _, p := range c.running {
		fmt.Fprintf(&line, "%-17s", p.Stage)
	}
	return strings.TrimSpace(line.String())
}

func (p *process) String() string { return fmt.Sprintf("%s (%s)", p.Name, p.Stage) }
