package seeds

import "errors"

// ErrStranger marks the refusal by a seed that may belong to another cluster, because the node has only met it while
// searching a long list, or at the address of a former peer. Such a refusal is reported like any other, but does not
// fail the start.
var ErrStranger = errors.New("the seed may belong to another cluster")
