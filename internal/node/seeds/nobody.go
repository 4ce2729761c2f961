package seeds

import "errors"

// FirstNodeAdvice tells an operator how to end the wait of a node whose seed is "*".
const FirstNodeAdvice = "if the cluster is new, or its old nodes are gone for good, bootstrap one of its nodes"

// ErrNobody is the reason why a node is not ready while the seed "*" leads to no other node.
var ErrNobody = errors.New("no seed has answered: it is waiting for another node to appear on the broker; " + FirstNodeAdvice)
