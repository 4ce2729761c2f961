package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The scenario in this file runs builds of .ci/released/presence. Each connection of a user announces two keys, one for each
// way to show presence: "online:<user>", which the user's nodes share, and "online:<user>:<node>".

const (
	chatNodes = 4
	groupSize = 10 // the number of users who connect in the same way
)

// falseLeaves counts how often users who had a connection appeared to be offline.
type falseLeaves struct{ shared, perNode int }

func (f falseLeaves) String() string {
	return fmt.Sprintf("%d false leaves with one key per user, and %d with one per user and node", f.shared, f.perNode)
}

// compareDeploys checks that an upgrade from the release, and its rollback, cause no more false leaves than a
// rolling restart of that release does. The same goes for a rolling restart of the current build.
//
// Whether a watcher sees a brief absence depends on the order in which a deletion and the restoration reach it. The
// comparison must not, so each restart counts, for each user, only the watcher that has reported the most leaves. Every
// node is a watcher, and the node that restores a key always sees the absence first.
func (c *cluster) compareDeploys(released, current string, step func(string, ...any)) error {
	ch := &chat{cluster: c, connections: map[string][]int{}, leaves: map[leave]int{}}
	c.beforeGone = ch.noteGone
	for id := 1; id <= chatNodes; id++ {
		if err := ch.join(id, released); err != nil {
			return err
		}
	}
	var limit falseLeaves
	for i, d := range []struct{ name, program string }{
		{"a rolling restart of the release", released},
		{"the upgrade", current},
		{"a rolling restart of the current build", current},
		{"the rollback", released},
	} {
		got, err := ch.deploy(d.program)
		if err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		step("%s caused %v", d.name, got)
		if i == 0 {
			limit = got
		} else if got.shared > limit.shared || got.perNode > limit.perNode {
			return fmt.Errorf("%s caused %v, want at most %d and %d", d.name, got, limit.shared, limit.perNode)
		}
	}
	return c.stopAll()
}

// A chat is a cluster whose expected entries follow from the connections of its users.
type chat struct {
	*cluster
	connections map[string][]int // the nodes to which each user is connected, latest last
	users       int              // the number of users so far
	leaves      map[leave]int    // the false leaves since the last call of takeLeaves
}

// A leave identifies the reports of one watcher about one user.
type leave struct {
	watcher   *node
	user      string
	isPerNode bool
}

func sharedKey(user string) string       { return "online:" + user }
func nodeKey(user string, id int) string { return fmt.Sprint("online:", user, ":", id) }

// deploy restarts each node with program, and then logs out all users. Every list must be exact after each step.
func (ch *chat) deploy(program string) (total falseLeaves, err error) {
	for id := 1; id <= chatNodes; id++ {
		if err := ch.addUsers(id); err != nil {
			return total, err
		}
		if err := ch.restart(id, program); err != nil {
			return total, fmt.Errorf("restart node %d: %w", id, err)
		}
		ch.takeLeaves(&total)
	}
	for id := 1; id <= chatNodes; id++ {
		if err := ch.disconnect(id, ch.usersOf(id)); err != nil {
			return total, fmt.Errorf("log out of node %d: %w", id, err)
		}
	}
	clear(ch.leaves)
	return total, nil
}

// addUsers connects new users to node id, which is about to stop. Some have no other connection. The others have an earlier or a
// later one on each other node, and half of them close their connection to node id, so that the builds hand over keys.
func (ch *chat) addUsers(id int) error {
	if err := ch.connect(id, ch.newUsers(groupSize)); err != nil {
		return err
	}
	var closing []string
	for other := 1; other <= chatNodes; other++ {
		if other == id {
			continue
		}
		earlier, later := ch.newUsers(2*groupSize), ch.newUsers(2*groupSize)
		closing = slices.Concat(closing, earlier[:groupSize], later[:groupSize])
		err := inOrder(
			func() error { return ch.connect(other, earlier) },
			func() error { return ch.connect(id, slices.Concat(earlier, later)) },
			func() error { return ch.connect(other, later) },
		)
		if err != nil {
			return err
		}
	}
	return ch.disconnect(id, closing)
}

func (ch *chat) newUsers(n int) (users []string) {
	for range n {
		ch.users++
		users = append(users, fmt.Sprint("u", ch.users))
	}
	return users
}

// restart shuts node id down while its connections are open, and starts it with program. Its users then reconnect.
func (ch *chat) restart(id int, program string) error {
	users := ch.usersOf(id)
	for _, user := range users {
		ch.noteClosed(id, user)
	}
	delete(ch.want, markerKey(id))
	if err := ch.stop(id, false); err != nil {
		return err
	}
	delete(ch.nodes, id)
	return inOrder(ch.agree, func() error { return ch.join(id, program) }, func() error { return ch.connect(id, users) })
}

// join starts node id, and waits until it has all entries and every node shows an announcement of it. That takes the place of a
// readiness check: a node hides the announcements of a run that it does not know yet.
func (ch *chat) join(id int, program string) error {
	return inOrder(
		func() error { return ch.start(id, program) }, ch.agree,
		func() error { return ch.putBy(id, "announce", markerKey(id), "up") }, ch.agree,
	)
}

func markerKey(id int) string { return fmt.Sprint("online:node-", id) }

func (ch *chat) usersOf(id int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(ch.connections)), func(user string) bool {
		return !slices.Contains(ch.connections[user], id)
	})
}

// connect opens a connection of each user to node id, and waits until all lists are exact.
func (ch *chat) connect(id int, users []string) error {
	for _, user := range users {
		ch.connections[user] = append(ch.connections[user], id)
		for _, key := range []string{sharedKey(user), nodeKey(user, id)} {
			if err := ch.putBy(id, "announce", key, strconv.Itoa(id)); err != nil {
				return err
			}
		}
	}
	return ch.agree()
}

// disconnect closes the connection of each user to node id, and waits until all lists are exact.
func (ch *chat) disconnect(id int, users []string) error {
	for _, user := range users {
		ch.noteClosed(id, user)
		if err := ch.tell(id, "withdraw "+sharedKey(user), "withdraw "+nodeKey(user, id)); err != nil {
			return err
		}
	}
	return ch.agree()
}

// noteClosed updates the expected entries for the end of the user's connection to node id.
func (ch *chat) noteClosed(id int, user string) {
	delete(ch.want, nodeKey(user, id))
	if rest := slices.DeleteFunc(ch.connections[user], func(other int) bool { return other == id }); len(rest) > 0 {
		ch.connections[user], ch.want[sharedKey(user)] = rest, strconv.Itoa(rest[len(rest)-1])
	} else {
		delete(ch.connections, user)
		delete(ch.want, sharedKey(user))
	}
}

// noteGone counts a false leave if the watcher is about to lose its last sign of a user who has a connection. A node that
// is stopping has no clients to tell.
func (ch *chat) noteGone(watcher *node, key string) {
	user, _, isPerNode := strings.Cut(strings.TrimPrefix(key, "online:"), ":")
	if watcher.stopping || watcher.has[key] == "" || len(ch.connections[user]) == 0 {
		return
	}
	for id := 1; isPerNode && id <= chatNodes; id++ {
		if other := nodeKey(user, id); other != key && watcher.has[other] != "" {
			return
		}
	}
	ch.leaves[leave{watcher, user, isPerNode}]++
}

// takeLeaves adds the recent false leaves to total. For each user, it takes the watcher that has reported the most.
func (ch *chat) takeLeaves(total *falseLeaves) {
	most := map[leave]int{}
	for l, n := range ch.leaves {
		l.watcher = nil
		most[l] = max(most[l], n)
	}
	clear(ch.leaves)
	for l, n := range most {
		if l.isPerNode {
			total.perNode += n
		} else {
			total.shared += n
		}
	}
}
