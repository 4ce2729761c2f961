package config

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
)

// readMeta returns the metadata given by --meta or --meta-file.
func (s *Settings) readMeta() ([]byte, error) {
	limit := server.MaxMeta(int(s.maxValue))
	switch {
	case s.metaText != "" && s.metaFile != "":
		return nil, errors.New("--meta and --meta-file are both set: remove one of them")
	case len(s.metaText) > limit:
		return nil, fmt.Errorf("--meta: %w", server.MetaSizeError(len(s.metaText), limit))
	case s.metaFile == "":
		return []byte(s.metaText), nil
	}
	f, err := os.Open(s.metaFile)
	if err != nil {
		return nil, fmt.Errorf("%w: check --meta-file", err)
	}
	defer f.Close()
	meta, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: check --meta-file", err)
	case len(meta) > limit:
		return nil, fmt.Errorf("--meta-file: %w", server.MetaSizeError(fmt.Sprint("at least ", len(meta)), limit))
	}
	return meta, nil
}
