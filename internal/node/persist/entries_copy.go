package persist

import (
	"context"
	"errors"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// This file lets package adoption make a new copy of the entries, and prove that the Store still has it.

// ErrCopyLost reports that the Store has lost writes since the latest copy was made.
var ErrCopyLost = errors.New("the store has lost writes since the entries were copied")

// proofCalls is the number of segments that a write reads back for a proof even if a caller is waiting. A busy node then finishes too.
const proofCalls = 4

// A copier is the state of the latest call of Entries.Copy.
type copier struct {
	keys    []string          // the argument of Copy, until the rewrite begins
	copied  func(isMade bool) // nil once it has been called
	isBegun bool              // whether a rewrite has begun since the call

	isIntact     bool // whether that rewrite is complete, and no write has found a loss since
	isDistrusted bool // whether a write has called infodb.DB.Distrust since

	proven func(listedAt int64, err error) // the argument of Prove, until it has been called
}

func (c *copier) isDue() bool { return c.copied != nil && !c.isBegun }

// A proof is a write's part in a call of Entries.Prove.
type proof struct {
	distrusts bool

	// These fields are the results of infodb.DB.Prove.
	listedAt int64
	isDone   bool
	err      error
}

// Copy stores all entries again, in segments that are younger than this call. From then on the node also persists the given keys,
// whether or not Config.KeepInfos selects them. Copy calls done with the outcome, and must not be called again before that.
//
// The copy is a compaction. It waits until the Store works, lets other writes pass, and is not repeated if it fails.
func (s *Entries) Copy(keys []string, done func(isMade bool)) {
	s.copier = copier{keys: keys, copied: done}
	s.schedule(0)
}

// Prove reads the latest copy back, unless an earlier call has, and then lists the Store. It calls done with the monotonic time at
// which that List began, or with an error. After ErrCopyLost, no proof of this copy can succeed. Neither Copy nor Prove may be called
// before done is.
func (s *Entries) Prove(done func(listedAt int64, err error)) {
	s.copier.proven = done
	s.schedule(0)
}

// Inspect makes the node check its Store thoroughly, and so store its entries again if any are missing.
func (s *Entries) Inspect() {
	s.inspectionDue = true
	s.schedule(0)
}

// beginCopy is called by the write that begins the copy, before that takes the records.
func (s *Entries) beginCopy() {
	for _, key := range s.copier.keys {
		s.keep(key)
	}
	s.copier.keys, s.copier.isBegun = nil, true
}

// beginProof returns the part of the next write in a proof, or nil if none is due.
func (s *Entries) beginProof() *proof {
	if s.copier.proven == nil {
		return nil
	}
	return &proof{distrusts: !s.copier.isDistrusted}
}

// prove continues b.proof for as long as hasTime returns true.
func (b *batch) prove(ctx context.Context, hasTime func() bool) {
	p, calls := b.proof, 0
	if p.distrusts {
		b.s.db.Distrust()
	}
	p.listedAt, p.isDone, p.err = b.s.db.Prove(ctx, func() bool {
		calls++
		return calls <= proofCalls || hasTime()
	})
	b.s.outcome.proof = p
}

// noteCopy advances the calls of Copy and Prove after a write that has ended with the error failed. Their functions run in a later
// turn of the loop, because they may start the next write.
func (s *Entries) noteCopy(failed error) {
	c, out := &s.copier, &s.outcome
	if out.loss != nil || errors.Is(failed, infodb.ErrLost) {
		c.isIntact = false
	}
	if done := c.copied; done != nil && c.isBegun && s.turn == noRewrite {
		isMade := failed == nil && out.isRewritten
		c.copied, c.isIntact = nil, isMade
		s.cfg.Jobs.Post(func() { done(isMade) })
	}

	done := c.proven
	if done == nil {
		return
	}
	var p proof
	if out.proof != nil {
		p, c.isDistrusted = *out.proof, true
	}
	switch {
	case !c.isIntact:
		p.err = ErrCopyLost
	case failed != nil:
		p.err = failed
	case !p.isDone && p.err == nil:
		return // the next write continues
	}
	c.proven = nil
	s.cfg.Jobs.Post(func() { done(p.listedAt, p.err) })
}
