package calls

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/internal/printable"
)

// An [*Error] wraps one of the following values, a [*HandlerError], or the error and cause of the call's context. It
// may also wrap these errors of package gossip: ErrTooLarge if the request or the response exceeds its size limit,
// ErrConfig for an invalid method, ErrNoNodeID or ErrStopped for the state of the local node, and an EncodeError or
// DecodeError from a codec.
var (
	// ErrUnknownMember means that the local node knows no member with that ID, or that the member has left.
	ErrUnknownMember = errors.New("calls: unknown member")

	// ErrMemberFailed means that the member has failed, or that it restarted during the call.
	ErrMemberFailed = errors.New("calls: member has failed")

	// ErrUnsupported means that the member's descriptor or handshake does not offer calls. Every node of this library offers
	// them, so the member is another implementation of the protocol, or a descriptor that a program has published.
	ErrUnsupported = errors.New("calls: member does not support calls")

	// ErrUnreachable means that the connection to the member could not be opened, was refused or was lost. The error
	// also wraps the cause, such as [gossip.ErrUnauthorized].
	ErrUnreachable = gossip.ErrUnreachable

	// ErrDraining means that the member has not run the handler, so the call can be repeated on another member. Either
	// the member is shutting down, or it is starting and is not ready; see [gossip.Config.DrainUntilReady] and the method Handle
	// of grapevine.Node. A member that has only called [gossip.Gossip.SetDraining] still handles calls. ErrDraining
	// wraps ErrUnreachable.
	ErrDraining = fmt.Errorf("%w: it is shutting down or starting", ErrUnreachable)

	// ErrNoHandler means that the member has no handler for the method.
	ErrNoHandler = errors.New("calls: no such handler")

	// ErrBusy means that the call would exceed [Options.MaxConcurrent], [MaxPending] or the limit on connections.
	ErrBusy = errors.New("calls: too many concurrent calls")

	// ErrBadRequest means that the member could not decode the request.
	ErrBadRequest = errors.New("calls: bad request")

	// ErrPanic means that the handler panicked. The member logs the value and the stack trace.
	ErrPanic = errors.New("calls: handler panicked")
)

// An Error describes a call that failed.
type Error struct {
	Method string        // the name of the method
	NodeID gossip.NodeID // the member that was called
	Name   string        // the name of that member, if it is known

	// MayHaveRun is false if the handler has not run and never will, so that the call is safe to repeat. If it is true,
	// the handler may have finished, may still be running, may start later, or may never get the request.
	MayHaveRun bool

	Err error // the cause
}

// Equal reports whether e and other have equal fields, for go-cmp. To test for a kind of error, use errors.Is.
func (e Error) Equal(other Error) bool {
	same := equal.Errors(e.Err, other.Err)
	e.Err, other.Err = nil, nil
	return same && e == other
}

// Error names the method, the member and the cause, and says whether the handler may have run.
func (e *Error) Error() string {
	member := gossip.Peer{NodeID: e.NodeID, Name: e.Name}.String()
	if e.NodeID == 0 {
		member = "node 0"
	}
	text := fmt.Sprintf("call %.*q on %s: %v", MaxName, e.Method, member, e.Err)
	text = printable.String(text) // a dial error or a codec's error may repeat what the member sent
	if e.MayHaveRun && !errors.As(e.Err, new(*HandlerError)) && !errors.Is(e.Err, ErrPanic) {
		text += " (the handler may have run)"
	}
	return text
}

// Unwrap returns e.Err.
func (e *Error) Unwrap() error { return e.Err }

// MayHaveRun reports whether the handler may have run or may still run, given the result of a call. If it returns
// false, the call is safe to repeat. It therefore returns true for nil, and for a [*QueryError].
//
// If err wraps no [*Error], as may happen with a mock, MayHaveRun returns false for the errors of this package that
// always rule out a run, such as [ErrNoHandler].
func MayHaveRun(err error) bool {
	if _, ok := errors.AsType[*QueryError](err); ok {
		return true
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.MayHaveRun
	}
	notRun := []error{ErrUnknownMember, ErrUnsupported, ErrNoHandler, ErrBusy, ErrBadRequest, ErrDraining}
	return !slices.ContainsFunc(notRun, func(target error) bool { return errors.Is(err, target) })
}

// A HandlerError is an error that a handler returned. Only its text crosses the network, so put outcomes that the
// caller has to distinguish into the response.
type HandlerError struct {
	Text string // at most 1,024 bytes of valid UTF-8, which may include control characters
}

// Error returns the text with a prefix, and with Go escape sequences in place of line breaks and other control
// characters.
func (e *HandlerError) Error() string { return "handler: " + printable.String(e.Text) }

// maxErrorText is the maximum length of the text of a remote error, in bytes.
const maxErrorText = 1024

// errorText returns the part of text that may be sent to a caller, or accepted from a member.
func errorText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxErrorText)], "")
}

// remoteError returns an error that wraps kind and adds the text that a member has sent.
func remoteError(kind error, text string) error {
	return fmt.Errorf("%w: %s", kind, printable.String(errorText(text)))
}

// A QueryError lists the members that did not answer a query.
type QueryError struct {
	Members int      // the number of members that the query was meant for
	Missing []*Error // one for each member that did not answer, sorted by node ID
}

// Error counts the missing answers, and gives the reasons for the first three.
func (e *QueryError) Error() string {
	text := fmt.Sprintf("%d of %d members did not answer", len(e.Missing), e.Members)
	for i, m := range e.Missing {
		if i == 3 {
			return text + "; …"
		}
		text += "; " + m.Error()
	}
	return text
}

// Unwrap returns the elements of e.Missing, so that errors.Is reports whether any member failed for a given reason.
func (e *QueryError) Unwrap() []error {
	errs := make([]error, len(e.Missing))
	for i, m := range e.Missing {
		errs[i] = m
	}
	return errs
}
