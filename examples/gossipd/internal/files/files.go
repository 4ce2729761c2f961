// Package files reads gossipd's input files without trusting their size or format.
package files

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// ErrTooLarge is wrapped by the error for a file that exceeds its limit.
var ErrTooLarge = errors.New("the file is too large")

// Read is like [os.ReadFile], but reads little more than limit bytes, so that a wrong path cannot exhaust the memory.
// It does not rely on the file's size, which pipes and devices do not have.
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, SizeError(path, limit)
	}
	return data, nil
}

// SizeError returns the error for a file that has more than limit bytes. It wraps [ErrTooLarge].
func SizeError(path string, limit int64) error {
	return fmt.Errorf("%s: %w (the limit is %v)", path, ErrTooLarge, api.Size(limit))
}

// MagicSize is the number of bytes that [Compression] needs.
const MagicSize = 6

// formats lists the compressed formats by the bytes with which they begin.
var formats = []struct{ magic, name, command string }{
	{"\x1f\x8b", "gzip", "gzip -dc"},
	{"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"},
	{"\x50\x2a\x4d\x18", "zstd", "zstd -dc"}, // pzstd begins with a skippable frame
	{"\xfd7zXZ\x00", "xz", "xz -dc"},
	{"BZh", "bzip2", "bzip2 -dc"},
	{"PK\x03\x04", "zip", "unzip -p"},
	{"\x04\x22\x4d\x18", "lz4", "lz4 -dc"},
	{"7z\xbc\xaf\x27\x1c", "7-Zip", "7z e -so"},
}

// Compression returns the name of the compressed format of a file that begins with head, and a command that prints the
// contents of such a file. Both are empty if the file is not compressed.
func Compression(head []byte) (name, command string) {
	for _, f := range formats {
		if bytes.HasPrefix(head, []byte(f.magic)) {
			return f.name, f.command
		}
	}
	return "", ""
}
