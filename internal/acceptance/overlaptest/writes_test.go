package overlaptest

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// This file has the ways in which a process writes entries. All but churn record the write in the ledger.

// patience is how long a process normally waits for a write to be confirmed.
const patience = 15 * time.Second

// hotKey is the key that churn overwrites.
const hotKey = "hot"

// valueOf returns a value of about the given size that depends on label.
func valueOf(label string, size int) string { return label + strings.Repeat(".", size) }

// newKey returns a key that no process has written.
func (p *process) newKey() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys++
	return fmt.Sprint(p.label, "/", p.keys)
}

// send passes c to the node, and waits for at most timeout.
func (p *process) send(c change, isStored bool, timeout time.Duration) error {
	return within(timeout, func(ctx context.Context) error { return p.node.apply(ctx, c, isStored) })
}

// commit makes a change, and waits for at most timeout until the node confirms it as stored.
func (p *process) commit(c change, timeout time.Duration) error {
	p.world.ledger.attempt(c)
	if err := p.send(c, true, timeout); err != nil {
		return err
	}
	p.world.tracef("%s: confirms %s", p.label, c.key)
	p.world.ledger.confirm(c)
	return nil
}

// storeNew commits an entry with a new key.
func (p *process) storeNew(timeout time.Duration) error {
	key := p.newKey()
	return p.commit(change{key: key, value: key}, timeout)
}

// erase commits the deletion of key.
func (p *process) erase(key string) error { return p.commit(change{key: key}, patience) }

// queue makes a change without waiting for the store. A later WaitStored or stop of the process can confirm it.
func (p *process) queue(c change) {
	p.world.Helper()
	p.world.ledger.attempt(c)
	p.world.must(p.send(c, false, patience))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queued = append(p.queued, c)
}

// queueNew queues an entry with a new key. That makes the node look at its store soon.
func (p *process) queueNew() {
	p.world.Helper()
	key := p.newKey()
	p.queue(change{key: key, value: key})
}

// waitStored calls WaitStored, which confirms the queued writes if it succeeds.
func (p *process) waitStored(timeout time.Duration) error {
	return p.confirmQueued(func() error { return within(timeout, p.node.WaitStored) })
}

// confirmQueued calls f, and confirms the writes that were queued before the call if f succeeds.
func (p *process) confirmQueued(f func() error) error {
	p.mu.Lock()
	queued := p.queued
	p.mu.Unlock()
	if err := f(); err != nil {
		return err
	}
	for _, c := range queued {
		p.world.ledger.confirm(c)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queued = p.queued[len(queued):]
	return nil
}

// fill stores the keys prefix0, prefix1 and so on, each with a write of the store of its own.
func (p *process) fill(prefix string, count, size int) {
	p.world.Helper()
	for i := range count {
		key := fmt.Sprint(prefix, i)
		p.world.must(p.commit(change{key: key, value: valueOf(key, size)}, time.Hour))
	}
}

// load is like fill, but stores the entries together.
func (p *process) load(prefix string, count, size int) {
	p.world.Helper()
	for i := range count {
		key := fmt.Sprint(prefix, i)
		p.queue(change{key: key, value: valueOf(key, size)})
	}
	p.world.must(p.waitStored(time.Hour))
}

// churn overwrites hotKey, which makes the node compact its store sooner or later. Any process may do so at any time, so the
// ledger ignores the key, and churn ignores errors.
func (p *process) churn(size int, isStored bool) {
	_ = p.send(change{key: hotKey, value: valueOf(p.newKey(), size)}, isStored, patience)
}

// overwrite commits count values of the given size for hotKey, in a process that must confirm each within maxOutage.
func (p *process) overwrite(count, size int) {
	p.world.Helper()
	for range count {
		value := valueOf(p.newKey(), size)[:size] // a full node accepts a value only if it is no larger than the last
		p.world.must(p.send(change{key: hotKey, value: value}, true, maxOutage))
	}
}

// compact stores so many overwritten values that a node with less than about 200 kB of entries rewrites its store.
func (p *process) compact() {
	for range 12 {
		p.churn(50_000, true)
	}
}

// wantStoring fails the test unless the process confirms a write within maxOutage.
func (p *process) wantStoring() {
	p.world.Helper()
	if err := p.storeNew(maxOutage); err != nil {
		p.world.Errorf("%s: Put with Stored = %v, want nil within %v", p.label, err, maxOutage)
	}
}

// wantShown fails the test if the node lacks a confirmed write.
func (p *process) wantShown() {
	p.world.Helper()
	if err := p.world.ledger.audit(p.node.entries()).err(); err != nil {
		p.world.Errorf("in the process %s: %v", p.label, err)
	}
}
