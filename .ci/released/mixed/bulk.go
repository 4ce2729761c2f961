package main

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
)

const (
	largeValue  = 1 << 20 // bytes; the default of Limits.Value
	burstWrites = 400     // entries per writer, which together fill several frames
	burstValue  = 1 << 10 // bytes
)

// bulk checks that the release and the current build exchange large values and bursts of writes in both
// directions. Nodes split large frames into fragments, and let writers take turns on a link.
//
// Only one node runs the release at any time, so everything that it sends or receives crosses a link to the
// current build.
func (c *cluster) bulk(released, current string, step func(string, ...any)) error {
	writers := []string{released, current, current}
	for i, program := range writers {
		if err := c.start(i+1, program); err != nil {
			return err
		}
		if err := c.write(i+1, "linked", 1); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil { // wait for the links, so that the burst is forwarded while it is written
		return err
	}
	if err := c.burst(len(writers)); err != nil {
		return fmt.Errorf("concurrent bursts: %w", err)
	}
	step("each node has the large values and bursts of %d writers", len(writers))

	// A node that joins receives the backlog of all writers concurrently, however fast the machine is.
	if err := c.replace(released, 1); err != nil {
		return fmt.Errorf("the release fetches from the current build: %w", err)
	}
	if err := c.replace(current, 2, 3); err != nil {
		return fmt.Errorf("the current build fetches from the release: %w", err)
	}
	step("a new node of each build fetched all %d entries from the other build", len(c.want))
	return errors.Join(c.stop(4, false), c.stop(5, false))
}

// burst makes the nodes from 1 to writers write at the same time, and waits until all nodes agree. Each writes one
// large value in the middle of many small ones.
func (c *cluster) burst(writers int) error {
	random := rand.NewChaCha8([32]byte{})
	for i := range burstWrites {
		size := burstValue
		if i == burstWrites/2 {
			size = largeValue
		}
		for id := 1; id <= writers; id++ {
			b := make([]byte, base64.StdEncoding.DecodedLen(size))
			_, _ = random.Read(b) // never fails
			if err := c.put(id, key(id, "burst", i), base64.StdEncoding.EncodeToString(b)); err != nil {
				return err
			}
		}
	}
	return c.agree()
}

// replace stops the nodes in old, starts program as a new node with an empty store, and waits until it has fetched
// all entries from the remaining nodes.
func (c *cluster) replace(program string, old ...int) error {
	for _, id := range old {
		if err := c.stop(id, false); err != nil {
			return err
		}
	}
	if err := c.start(len(c.nodes)+1, program); err != nil {
		return err
	}
	return c.agree()
}
