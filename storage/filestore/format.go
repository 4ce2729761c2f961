package filestore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"strconv"

	"github.com/grapevine-go/grapevine/storage"
)

// DamagedError is the error for a file whose content is not what a Store has written.
type DamagedError struct {
	File  string // path of the file
	Moved string // its new path, or "" if it could not be renamed
	Err   error  // the damage, and the reason if the file could not be renamed
}

// Error returns the paths and the damage.
func (e *DamagedError) Error() string {
	if e.Moved == "" {
		return fmt.Sprintf("%s is damaged: %v", e.File, e.Err)
	}
	return fmt.Sprintf("%s is damaged: %v; moved to %s", e.File, e.Err, e.Moved)
}

// Is reports whether target is [storage.ErrDamaged], which e also wraps.
func (e *DamagedError) Is(target error) bool { return target == storage.ErrDamaged }

// Unwrap returns e.Err.
func (e *DamagedError) Unwrap() error { return e.Err }

// FormatError is the error for a file that a later release of this package has written.
type FormatError struct {
	File   string // path of the file
	Format int    // number of its format
}

// Error returns the path, the format and the latest format that this release can read.
func (e *FormatError) Error() string {
	return fmt.Sprintf("%s has format %d, written by a later release; this release reads format %d", e.File, e.Format, currentFormat)
}

const (
	magic         = "grapevine-store "
	currentFormat = 1
)

// plainKey matches keys that can be part of a file name on any system: short ones, without letters
// that differ only in case, and without a dot at the end, which Windows drops.
var plainKey = regexp.MustCompile(`^[a-z0-9._-]{0,99}[a-z0-9]$`)

func fileName(key string) string {
	if plainKey.MatchString(key) {
		return "key-" + key // also keeps clear of names that Windows reserves, such as con
	}
	return fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(key)))
}

// head returns what stands before the value in the file of key.
func head(key string, value []byte) []byte {
	line := header(key)
	return []byte(magic + checksum([]byte(line), value) + line)
}

// header returns the part of the first line that the checksum covers.
func header(key string) string {
	return fmt.Sprintf("%d %s\n", currentFormat, strconv.QuoteToASCII(key))
}

// checksum returns the checksum of all parts together, followed by a space.
func checksum(parts ...[]byte) string {
	sum := uint32(0)
	for _, part := range parts {
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), part)
	}
	return fmt.Sprintf("%08x ", sum)
}

// decode returns the value from the file of key, or the number of a later format and no value. If
// the file is damaged, the error describes how.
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

// unseal returns the part of a file that its checksum covers, or an error that describes the
// damage.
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
