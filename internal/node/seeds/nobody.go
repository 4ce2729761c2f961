package seeds

import (
	"errors"
	"fmt"
)

// ErrWaivable is wrapped by the reasons for not being ready that a bootstrap would end.
var ErrWaivable = errors.New("a bootstrap would end the wait")

// Waivable returns an error that has the text of err, and wraps both err and ErrWaivable.
func Waivable(err error) error { return fmt.Errorf("%w%.0w", err, ErrWaivable) }

// FirstNodeAdvice tells an operator how to end the wait of a node whose seed is "*".
const FirstNodeAdvice = "if the cluster is new, or its old nodes are gone for good, bootstrap one of its nodes"

// ErrNobody is the reason why a node is not ready while the seed "*" leads to no other node.
var ErrNobody = Waivable(errors.New("no seed has answered: it is waiting for another node to appear on the broker; " + FirstNodeAdvice))
