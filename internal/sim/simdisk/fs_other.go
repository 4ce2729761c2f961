//go:build !linux

package simdisk

import (
	"errors"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// An FS cannot be created on this operating system.
type FS struct{ seeded.Disk }

// New returns an error.
func New(string, Options) (*FS, error) { return nil, errors.New("simulated disks require Linux") }

func (*FS) Mount(string, uint64) string       { panic("unreachable") }
func (*FS) Kill(string)                       { panic("unreachable") }
func (*FS) Wipe(string)                       { panic("unreachable") }
func (*FS) PowerLoss(string) []powerloss.Loss { panic("unreachable") }
