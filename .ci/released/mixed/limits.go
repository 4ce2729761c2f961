package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// shareLimit upgrades two nodes of .ci/released/limiter one by one. A tenant that sends a few requests to each node in
// turn must get its limit of 20 once. Reports round the used tokens down, which may give it one more for each upgrade.
//
// The tenant "own" has a limit of its own. It is idle while the nodes are upgraded and downgraded again,
// and later reports have replaced those about it, so only the copies of the buckets can carry its use.
func (c *cluster) shareLimit(released, current string, step func(string, ...any)) error {
	total := make(map[string]int)
	send := func(id int, tenant string, requests int) func() error {
		return func() error {
			admitted, err := c.request(id, tenant, requests)
			total[tenant] += admitted
			return err
		}
	}
	start := func(id int, program string) func() error { return func() error { return c.start(id, program) } }
	stop := func(id int) func() error { return func() error { return c.stop(id, false) } }
	err := inOrder(
		start(1, released), start(2, released), send(1, "own", 12), send(1, "acme", 4),
		start(3, current), send(3, "own", 0), send(3, "acme", 4), stop(1), send(2, "acme", 4),
		start(4, current), send(2, "acme", 4), stop(2), send(4, "acme", 4), send(3, "acme", 4),
		start(5, released), send(5, "acme", 0), stop(3), stop(4), send(5, "own", 10), stop(5),
	)
	if err != nil {
		return err
	}
	if n := total["acme"]; n < 20 || n > 22 {
		return fmt.Errorf("the nodes admitted %d of 24 requests, want 20 to 22", n)
	}
	if n := total["own"]; n != 20 {
		return fmt.Errorf("the nodes admitted %d of 22 requests of a tenant that was idle during the deploys, want 20", n)
	}
	step("the builds admitted %d of 24 and %d of 22 requests under limits of 20", total["acme"], total["own"])
	return nil
}

// shareManyTenants upgrades and downgrades a cluster in which many tenants have used up their limits. Reports and copies of
// the buckets are then large.
func (c *cluster) shareManyTenants(released, current string, step func(string, ...any)) error {
	const tenants, flood = 20_000, 150_000
	send := func(id int, tenant string, requests, least, most int) func() error {
		return func() error {
			admitted, err := c.request(id, tenant, requests)
			if err == nil && (admitted < least || admitted > most) {
				return fmt.Errorf("node %d admitted %d of %d tenants, want %d to %d", id, admitted, requests, least, most)
			}
			return err
		}
	}
	pause := func(id int) func() error { return send(id, "pause", 10, 0, 10) } // takes four seconds
	// await waits until the node limits the given number of tenants.
	await := func(id, want int) func() error {
		return func() error {
			var err error
			for limited := 0; err == nil && limited < want; {
				before := limited
				if limited, err = c.request(id, "limited", tenants); err != nil {
					return fmt.Errorf("node %d limits %d tenants, want at least %d: %w", id, before, want, err)
				}
			}
			return err
		}
	}
	start := func(id int, program string) func() error { return func() error { return c.start(id, program) } }
	stop := func(id int) func() error { return func() error { return c.stop(id, false) } }
	err := inOrder(
		start(1, released), start(2, current), pause(2), send(2, "many", tenants, tenants, tenants),
		await(1, tenants), send(1, "many", tenants, 0, 0), stop(2),
		start(3, current), pause(3), stop(1), send(3, "many", tenants, 0, 0),
		send(3, "flood", flood, flood, flood), pause(3),
		start(4, released), await(4, tenants), stop(3), send(4, "many", tenants, 0, 0), stop(4),
	)
	if err != nil {
		return err
	}
	step("%d tenants stayed limited through an upgrade, a flood of %d names and a downgrade", tenants, flood)
	return c.replacePromptly(5, released, current, step)
}

// replacePromptly starts a node with the given ID in an empty cluster, and stops it as soon as its successor has started. The
// successor must keep the buckets, or warn.
func (c *cluster) replacePromptly(id int, old, current string, step func(string, ...any)) error {
	const tenants = 20_000
	if err := c.start(id, old); err != nil {
		return err
	}
	if _, err := c.request(id, "many", tenants); err != nil {
		return err
	}
	if err := c.start(id+1, current); err != nil {
		return err
	}
	if err := c.stop(id, false); err != nil {
		return err
	}
	for {
		limited, err := c.request(id+1, "limited", tenants) // takes a second
		if err != nil {
			return fmt.Errorf("the successor neither limits all tenants nor warns: %w", err)
		}
		log, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprint(id+1, ".log")))
		if err != nil {
			return err
		}
		hasWarned := bytes.Contains(log, []byte("a rate limiter is inaccurate"))
		if limited == tenants || hasWarned {
			step("the successor limits %d of %d tenants; it has warned: %t", limited, tenants, hasWarned)
			return c.stop(id+1, false)
		}
	}
}

// shareOverload overloads two nodes of each build equally, under a limit that refills by rate tokens a second. Together they must
// admit what one bucket would, and each build must get a fair part. The current nodes have the given allowance, or the
// default if it is empty.
func (c *cluster) shareOverload(released, current string, rate int, allowance string, step func(string, ...any)) error {
	const (
		seconds   = 40 // the duration of the overload
		period    = 5  // in seconds; no refill is lost while a busy machine pauses the nodes for less than this
		tolerance = 10 // in percent of what one bucket admits
		minShare  = 20 // in percent of the admitted requests; the initial tokens alone give a build less
	)
	c.env = append(c.env, fmt.Sprintf("RATE_LIMIT=%d/%ds", rate*period, period))
	programs := []string{released, current, released, current}
	env := map[string][]string{current: {"ALLOWANCE=" + allowance}}
	var seeds []string
	for i, program := range programs {
		if err := c.startWith(i+1, program, env[program], seeds...); err != nil {
			return err
		}
		seeds = append(seeds, c.nodes[i+1].addr)
	}
	if _, err := c.request(len(programs), "pause", 4); err != nil { // takes two seconds, in which the limiters find each other
		return err
	}

	for id := range c.nodes {
		if err := c.tell(id, fmt.Sprint("overload ", seconds)); err != nil {
			return err
		}
	}
	admitted := make(map[string]int)
	for i, program := range programs {
		n, err := c.awaitAdmitted(i+1, "overload")
		if err != nil {
			return err
		}
		admitted[program] += n
	}

	total, want := admitted[released]+admitted[current], rate*(period+seconds)
	result := fmt.Sprintf("the released nodes admitted %d requests and the current ones %d", admitted[released], admitted[current])
	if 100*max(total-want, want-total) > tolerance*want {
		return fmt.Errorf("%s, want a total within %d%% of %d", result, tolerance, want)
	}
	if 100*min(admitted[released], admitted[current]) < minShare*total {
		return fmt.Errorf("%s, want at least %d%% for each build", result, minShare)
	}
	step("%s; one bucket admits %d", result, want)
	return nil
}

// request tells a node of .ci/released/limiter to make requests, and returns how many it has admitted.
func (c *cluster) request(id int, tenant string, requests int) (admitted int, _ error) {
	delete(c.nodes[id].has, tenant)
	if err := c.tell(id, fmt.Sprint(tenant, " ", requests)); err != nil {
		return 0, err
	}
	return c.awaitAdmitted(id, tenant)
}

// awaitAdmitted waits until a node of .ci/released/limiter has made the tenant's requests, and returns how many it has admitted.
func (c *cluster) awaitAdmitted(id int, tenant string) (int, error) {
	n := c.nodes[id]
	if err := c.until(func() bool { return n.has[tenant] != "" }); err != nil {
		return 0, err
	}
	if n.has["malformed"] != "0" {
		return 0, fmt.Errorf("node %d could not read %s reports or snapshots", id, n.has["malformed"])
	}
	return strconv.Atoi(n.has[tenant])
}
