package calls

import (
	"cmp"
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// maxSize is the largest value of Options.MaxSize.
const maxSize = 64 << 20

// sizeLimit returns the effective value of o.MaxSize.
func (o Options) sizeLimit() int { return cmp.Or(o.MaxSize, MaxPayload) }

func (o Options) checkSizeLimit() error {
	if o.MaxSize < 0 || o.MaxSize > maxSize {
		return fmt.Errorf("%w: MaxSize %d is not between 0 and %d", gossip.ErrConfig, o.MaxSize, maxSize)
	}
	return nil
}

func checkSize(request []byte, limit int) error {
	if len(request) > limit {
		return fmt.Errorf("%w: request of %d bytes exceeds the limit of %d", gossip.ErrTooLarge, len(request), limit)
	}
	return nil
}

// sizeKey is the context key under which a Method passes its size limit to Endpoint.Call.
type sizeKey struct{}

// withSizeLimit returns the context for a call through c of a method with the options o. A mock may expect the very
// context that its test has passed, so the limit is only added if c is known to be a node. Method.decode checks the
// responses of other clients.
func withSizeLimit(ctx context.Context, c Client, o Options) context.Context {
	if _, ok := c.(interface{ isEndpoint() }); ok || hook.Has(c) {
		return context.WithValue(ctx, sizeKey{}, o.sizeLimit())
	}
	return ctx
}

func (*Endpoint) isEndpoint() {}

// tooLarge returns the payload of a response that reports an oversized request or response.
func tooLarge(what string, limit int) []byte {
	return fmt.Appendf(nil, "the %s exceeds the limit of %d bytes", what, limit)
}
