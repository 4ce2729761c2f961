package filestore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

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

// The name of a key's file begins with one of these prefixes.
const (
	plainPrefix  = "key-" // also avoids names that Windows reserves, such as "con"
	hashedPrefix = "sha256-"
)

// isPlain reports whether key is safe to use in a file name on every operating system. Such a key is short, has no
// uppercase letters, because some file systems ignore case, and does not end in a dot, which Windows drops.
func isPlain(key string) bool {
	for i := range len(key) {
		c := key[i]
		isAlphanumeric := 'a' <= c && c <= 'z' || '0' <= c && c <= '9'
		isSeparator := c == '.' || c == '_' || c == '-'
		if !isAlphanumeric && (!isSeparator || i == len(key)-1) {
			return false
		}
	}
	return key != "" && len(key) <= 100
}

func fileName(key string) string {
	if isPlain(key) {
		return plainPrefix + key
	}
	return fmt.Sprintf("%s%x", hashedPrefix, sha256.Sum256([]byte(key)))
}

// isHashedName reports whether fileName can return name for a key that is not plain.
func isHashedName(name string) bool {
	hash, ok := strings.CutPrefix(name, hashedPrefix)
	return ok && len(hash) == 2*sha256.Size && strings.Trim(hash, "0123456789abcdef") == ""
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
