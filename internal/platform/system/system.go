// Package system hides differences between operating systems in file locking and socket error codes.
package system

import (
	"errors"
)

// ErrLocked is wrapped by the error for a file or directory that is already locked, by this process or another.
var ErrLocked = errors.New("locked")
