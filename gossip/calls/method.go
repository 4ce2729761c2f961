package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/callout"
)

// A Method is a named operation with requests of type Req and responses of type Resp. It is not tied to a node, and is
// usually declared once as a package-level variable. A Method is immutable and safe for concurrent use.
type Method[Req, Resp any] struct {
	name     string
	request  gossip.Codec[Req]
	response gossip.Codec[Resp]
	opts     Options
}

// NewMethod returns a Method with the given name, codecs and options. The name must be 1 to [MaxName] bytes of valid
// UTF-8. NewMethod does not validate its arguments; if they are invalid, using the Method returns an error that wraps
// [gossip.ErrConfig].
func NewMethod[Req, Resp any](
	name string, request gossip.Codec[Req], response gossip.Codec[Resp], opts *Options,
) Method[Req, Resp] {
	m := Method[Req, Resp]{name: name, request: request, response: response}
	if opts != nil {
		m.opts = *opts
	}
	return m
}

// String returns the method's name.
func (m Method[Req, Resp]) String() string { return m.name }

// Handle registers h as the handler of m. See [Handler] for how h is called, and [Endpoint.Handle] for the errors. If a
// request cannot be decoded, h is not called, and the caller gets [ErrBadRequest].
func (m Method[Req, Resp]) Handle(s Server, h func(ctx context.Context, from Caller, req Req) (Resp, error)) error {
	if err := m.check(); err != nil {
		return fmt.Errorf("handle %.*q: %w", MaxName, m.name, err)
	}
	if h == nil {
		return fmt.Errorf("handle %q: %w: nil handler", m.name, gossip.ErrConfig)
	}
	return s.Handle(m.name, func(ctx context.Context, from Caller, request []byte) ([]byte, error) {
		req, err := decode(m.request, request)
		if err != nil {
			return nil, badRequest{err}
		}
		resp, err := h(ctx, from, req)
		if err != nil {
			return nil, err
		}
		response, err := m.response.Encode(resp)
		if err != nil {
			return nil, fmt.Errorf("encode the response: %w", err)
		}
		return response, nil
	}, &m.opts)
}

// badRequest is the error of a typed handler that could not decode its request. The type is not exported, so that a
// handler that passes on the error of another call cannot claim that it did not run.
type badRequest struct{ error }

// Call calls m on the member with the given ID and returns the response. See [Endpoint.Call].
func (m Method[Req, Resp]) Call(ctx context.Context, c Client, to gossip.NodeID, req Req) (resp Resp, err error) {
	request, err := m.encode(req)
	if err != nil {
		countMethodError(c, to, m.name, false, err)
		return resp, &Error{Method: m.name, NodeID: to, Err: err}
	}
	response, err := c.Call(withSizeLimit(ctx, c, m.opts), to, m.name, request)
	if err != nil {
		return resp, err
	}
	return m.decode(c, to, response)
}

func (m Method[Req, Resp]) encode(req Req) ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	request, err := callout.Encode(m.request.Encode, req)
	if err != nil {
		return nil, &gossip.EncodeError{Key: m.name, Err: err}
	}
	return request, checkSize(request, m.opts.sizeLimit())
}

func (m Method[Req, Resp]) decode(c Client, from gossip.NodeID, response []byte) (Resp, error) {
	if limit := m.opts.MaxSize; limit > 0 && len(response) > limit {
		err := fmt.Errorf("%w: %s", gossip.ErrTooLarge, tooLarge("response", limit))
		countMethodError(c, from, m.name, true, err)
		return *new(Resp), &Error{Method: m.name, NodeID: from, MayHaveRun: true, Err: err}
	}
	resp, err := decode(m.response, response)
	if err != nil {
		err = &gossip.DecodeError{Key: m.name, NodeID: from, Err: err}
		countMethodError(c, from, m.name, true, err)
		return resp, &Error{Method: m.name, NodeID: from, MayHaveRun: true, Err: err}
	}
	return resp, nil
}

// decode decodes bytes that came from a peer. A panic of the codec becomes an error, without the stack trace.
func decode[T any](codec gossip.Codec[T], b []byte) (v T, err error) {
	err = callout.Call("Codec.Decode", func() (err error) {
		v, err = codec.Decode(b)
		return err
	})
	if p, ok := err.(*callout.PanicError); ok {
		err = errors.New(p.Summary())
	}
	if err != nil {
		return *new(T), err
	}
	return v, nil
}

func (m Method[Req, Resp]) check() error {
	if m.request.Encode == nil || m.request.Decode == nil || m.response.Encode == nil || m.response.Decode == nil {
		return fmt.Errorf("%w: incomplete Codec", gossip.ErrConfig)
	}
	return cmp.Or(checkName(m.name), m.opts.checkSizeLimit())
}

func checkName(method string) error {
	if method == "" || len(method) > MaxName || !utf8.ValidString(method) {
		return fmt.Errorf("%w: the name of a method must be 1 to %d bytes of UTF-8", gossip.ErrConfig, MaxName)
	}
	return nil
}
