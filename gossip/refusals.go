package gossip

import (
	"fmt"
	"maps"
	"slices"
)

// refusedWrites tracks the writes to kept keys that the node has refused, so that WaitStored does not confirm
// them. A refusal ends when its key is written successfully, or when it has been reported and any later write
// is accepted. It belongs to the loop.
type refusedWrites struct {
	byKey    map[string]error // the key "" stands for all refusals beyond maxRefused
	reported bool             // every refusal so far has been followed by an error to a caller
}

const maxRefused = 1 << 10

// refuse records a refusal. told says that the caller of the write gets err itself.
func (r *refusedWrites) refuse(key string, err error, told bool) {
	r.reported = told && (r.reported || len(r.byKey) == 0)
	if r.byKey == nil {
		r.byKey = make(map[string]error)
	}
	err = fmt.Errorf("the write of %s was refused: %w", quoted(key), err)
	if len(r.byKey) >= maxRefused {
		key = ""
	}
	r.byKey[key] = err
}

// accept records that a write of key was accepted.
func (r *refusedWrites) accept(key string) {
	if delete(r.byKey, key); r.reported {
		*r = refusedWrites{}
	}
}

// report returns one of the refusals, or nil if there is none.
func (r *refusedWrites) report() error {
	if len(r.byKey) == 0 {
		return nil
	}
	r.reported = true
	return r.byKey[slices.Max(slices.Collect(maps.Keys(r.byKey)))]
}
