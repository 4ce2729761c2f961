// Package linearizability checks a [gossiptest.History] with the linearizability checker
// github.com/anishathalye/porcupine. Describe your service as a sequential model, and pass the resulting checker to
// History.Check:
//
//	register := porcupine.Model{
//		Init: func() any { return "" },
//		Step: func(state, input, output any) (ok bool, next any) {
//			if w, ok := input.(write); ok {
//				return true, string(w)
//			}
//			return output == state, state // a read
//		},
//	}
//	h.Check(linearizability.Checker(register, nil))
//
// The time of a check grows exponentially with the number of failed operations. Keep histories to a few dozen
// operations, and set [Options.ReadOnly].
//
// The package is a module of its own, so that programs that do not use it do not depend on porcupine. To build against
// a local clone, give it its own replace directive.
package linearizability

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// Options configures [Checker]. The zero value and a nil *Options are valid.
type Options struct {
	// ReadOnly reports whether the operation with the given input never changes the state. Nil means that any operation
	// may change the state. The checker ignores a read-only operation whose outcome is unknown. Set ReadOnly if many
	// reads fail, because each operation with an unknown outcome can double the time that a check takes.
	ReadOnly func(input any) bool
}

// Checker returns a function for [gossiptest.History.Check] that reports whether the operations are linearizable
// with respect to model. The function is safe for concurrent use if the model's functions are. opts may be nil.
//
// An operation that failed or has not returned has an unknown outcome: it may take effect at any time after its
// call, or never. The model's step function gets a nil output for such an operation, and must return true and the
// state after the operation if it could have taken effect. If the step function returns false, the operation counts
// as having had no effect, so a read needs no special case.
func Checker(model porcupine.Model, opts *Options) func([]gossiptest.Operation) bool {
	model = Model(model, opts)
	partition := model.Partition
	model.Partition = nil
	return func(operations []gossiptest.Operation) bool {
		// Check one part at a time, because porcupine would call the model's functions concurrently.
		for _, part := range partition(Operations(operations)) {
			if !porcupine.CheckOperations(model, part) {
				return false
			}
		}
		return true
	}
}

// Model returns the model that [Checker] uses, which extends model to operations with an unknown outcome. Pass it to
// porcupine together with the result of [Operations], for example to visualize a history:
//
//	m := linearizability.Model(register, nil)
//	_, info := porcupine.CheckOperationsVerbose(m, linearizability.Operations(operations), 0)
//	err := porcupine.VisualizePath(m, info, "history.html")
//
// opts may be nil.
func Model(model porcupine.Model, opts *Options) porcupine.Model {
	var o Options
	if opts != nil {
		o = *opts
	}
	partition := model.Partition
	if partition == nil {
		partition = func(all []porcupine.Operation) [][]porcupine.Operation { return [][]porcupine.Operation{all} }
	}
	model = allowUnknown(model)
	// Partition is the only function of a model that sees return times, so it marks the unknown outcomes.
	model.Partition = func(all []porcupine.Operation) (parts [][]porcupine.Operation) {
		all = slices.DeleteFunc(slices.Clone(all), func(op porcupine.Operation) bool {
			return op.Return == math.MaxInt64 && o.ReadOnly != nil && o.ReadOnly(op.Input)
		})
		for _, part := range partition(all) {
			part = slices.Clone(part)
			for i := range part {
				if part[i].Return == math.MaxInt64 {
					part[i].Output = unknown{}
				}
			}
			if len(part) > 0 {
				parts = append(parts, part)
			}
		}
		return parts
	}
	return model
}

// unknown is the output of an operation whose outcome is unknown. Nil cannot serve that purpose, because a
// successful operation may return nil, and the model must still be able to reject that result.
type unknown struct{}

// allowUnknown returns a model that accepts the output unknown in every state.
func allowUnknown(model porcupine.Model) porcupine.Model {
	step := model.Step
	if withContext := model.StepContext; withContext != nil {
		step = func(state, input, output any) (bool, any) {
			return withContext(context.Background(), state, input, output)
		}
	}
	describe := model.DescribeOperation
	model.DescribeOperation = func(input, output any) string {
		if _, ok := output.(unknown); ok {
			return fmt.Sprintf("%v -> unknown", input)
		}
		if describe == nil {
			return fmt.Sprintf("%v -> %v", input, output)
		}
		return describe(input, output)
	}
	model.StepContext = nil
	model.Step = func(state, input, output any) (bool, any) {
		if _, ok := output.(unknown); !ok {
			return step(state, input, output)
		}
		if ok, next := step(state, input, nil); ok {
			return true, next
		}
		return true, state
	}
	return model
}

// Operations converts operations to porcupine's type, for example to visualize them. Times are in nanoseconds. An
// operation with an unknown outcome has a nil Output and returns at math.MaxInt64. Porcupine has no such outcome, so
// give it the result of [Model] instead of your own model.
func Operations(operations []gossiptest.Operation) []porcupine.Operation {
	list := make([]porcupine.Operation, len(operations))
	for i, o := range operations {
		list[i] = porcupine.Operation{
			ClientId: o.Client, Input: o.Input, Output: o.Output, Call: int64(o.Call), Return: int64(o.Return),
		}
	}
	return list
}
