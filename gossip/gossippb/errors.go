package gossippb

import "errors"

var (
	// ErrInvalidLengthGossip is wrapped by a decoding error if a length is negative or points past the end of the
	// message. In the second case, the error also wraps io.ErrUnexpectedEOF.
	ErrInvalidLengthGossip = errors.New("gossippb: invalid length")

	// ErrIntOverflowGossip is wrapped by a decoding error if an integer does not fit in 64 bits.
	ErrIntOverflowGossip = errors.New("gossippb: integer overflow")
)
