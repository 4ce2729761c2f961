package wire

import (
	"errors"
	"fmt"
)

var (
	// ErrMalformed is wrapped by a decoding error if the frame is not valid protobuf or contains a value that the
	// protocol forbids. For an invalid length or integer, the error also wraps the matching error of package
	// gossippb. For a truncated frame, it also wraps io.ErrUnexpectedEOF.
	ErrMalformed = errors.New("malformed frame")

	// ErrTooLarge is wrapped by a decoding error if the frame exceeds one of the [Limits], [MaxText], [MaxPlaces]
	// or [MaxExtra].
	ErrTooLarge = errors.New("over the limit")

	// ErrChecksum is wrapped by a decoding error if an entry's checksum does not match its key and value, or if a
	// live entry has no checksum.
	ErrChecksum = errors.New("wrong checksum")
)

// malformed is like fmt.Errorf, but the error also wraps ErrMalformed.
func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrMalformed, fmt.Errorf(format, args...))
}

// tooLarge returns an error that wraps ErrTooLarge. Its message names a quantity, such as "key size", and says that
// its value n exceeds the limit.
func tooLarge(what string, n, limit int) error {
	return fmt.Errorf("%w: %s is %d, maximum is %d", ErrTooLarge, what, n, limit)
}
