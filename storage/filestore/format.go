package filestore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"strconv"

	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/storage"
)

// DamagedError reports a file whose contents are corrupt or were modified by another program.
type DamagedError struct {
	File  string // the original path of the file
	Moved string // the path that the file was moved to, or "" if it could not be moved
	Err   error  // describes the damage, and also the rename error if there was one
}

// Equal reports whether e and other have equal fields, for go-cmp. To test for a kind of error, use errors.Is.
func (e DamagedError) Equal(other DamagedError) bool {
	same := equal.Errors(e.Err, other.Err)
	e.Err, other.Err = nil, nil
	return same && e == other
}

// Error returns a message with the paths and a description of the damage.
func (e *DamagedError) Error() string {
	if e.Moved == "" {
		return fmt.Sprintf("%s is damaged: %v", e.File, e.Err)
	}
	return fmt.Sprintf("%s is damaged: %v; moved to %s", e.File, e.Err, e.Moved)
}

// Is reports whether target is [storage.ErrDamaged], so that errors.Is matches a DamagedError against it.
func (e *DamagedError) Is(target error) bool { return target == storage.ErrDamaged }

// Unwrap returns e.Err.
func (e *DamagedError) Unwrap() error { return e.Err }

// FormatError reports a file that a later release of this package wrote in a newer format.
type FormatError struct {
	File   string // the path of the file
	Format int    // the file's format version
}

// Error returns a message with the path, the file's format version and the version that this release supports.
func (e *FormatError) Error() string {
	return fmt.Sprintf("%s has format %d, written by a later release; this release reads format %d", e.File, e.Format, currentFormat)
}

const (
	magic         = "grapevine-store "
	currentFormat = 1
)

// plainKey matches the keys that are safe to use in a file name on every operating system. They are short, have no
// uppercase letters, because some file systems ignore case, and do not end in a dot, which Windows drops.
var plainKey = regexp.MustCompile(`^[a-z0-9._-]{0,99}[a-z0-9]$`)

func fileName(key string) string {
	if plainKey.MatchString(key) {
		return "key-" + key // the prefix also avoids names that Windows reserves, such as "con"
	}
	return fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(key)))
}

// head returns the complete header line for a file that stores value under key.
func head(key string, value []byte) []byte {
	line := header(key)
	return []byte(magic + checksum([]byte(line), value) + line)
}

// header returns the checksummed part of the header line: the format version and the quoted key.
func header(key string) string {
	return fmt.Sprintf("%d %s\n", currentFormat, strconv.QuoteToASCII(key))
}

// checksum returns the CRC-32C of the concatenated parts in hexadecimal, followed by a space.
func checksum(parts ...[]byte) string {
	sum := uint32(0)
	for _, part := range parts {
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), part)
	}
	return fmt.Sprintf("%08x ", sum)
}

// decode parses the contents of key's file and returns the value and the format version. For a newer format, it
// returns only the version. If the file is damaged, the error describes the damage.
func decode(key string, file []byte) (value []byte, format int, err error) {
	sealed, err := unseal(file)
	if err != nil {
		return nil, 0, err
	}
	if value, ok := bytes.CutPrefix(sealed, []byte(header(key))); ok {
		return value, currentFormat, nil
	}
	number, _, _ := bytes.Cut(sealed, []byte(" "))
	if format, err := strconv.Atoi(string(number)); err == nil && format > currentFormat {
		return nil, format, nil
	}
	line, _, _ := bytes.Cut(sealed, []byte("\n"))
	return nil, 0, fmt.Errorf("it belongs to another key: its first line ends with %.100q", line)
}

// unseal verifies a file's magic word and checksum, and returns the checksummed remainder. If the file is damaged,
// the error describes the damage.
func unseal(file []byte) ([]byte, error) {
	if len(file) == 0 {
		return nil, errors.New("it is empty")
	}
	if bytes.HasPrefix(file, []byte("\ufeff"+magic)) {
		return nil, errors.New("it begins with a byte-order mark, as if saved by an editor")
	}
	rest, ok := bytes.CutPrefix(file, []byte(magic))
	if !ok {
		return nil, fmt.Errorf("it begins with %.20q instead of %q", file, magic)
	}
	sum, sealed := rest[:min(len(rest), len("00000000 "))], rest[min(len(rest), len("00000000 ")):]
	if string(sum) == checksum(sealed) {
		return sealed, nil
	}
	if line, _, _ := bytes.Cut(sealed, []byte("\n")); bytes.HasSuffix(line, []byte("\r")) {
		return nil, errors.New("its lines end with a carriage return, as if saved by an editor")
	}
	return nil, errors.New("its checksum does not match: it was truncated or modified")
}
