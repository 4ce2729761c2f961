package daemon

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/files"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// openStore opens and locks the --store directory.
func (d *Daemon) openStore() (*filestore.Store, error) {
	defer d.exit.begin("opening the store")()
	store, err := filestore.Open(d.Store)
	if err != nil {
		return nil, d.storeError(err)
	}
	return store, nil
}

// storeError adds advice to an error from opening the store. Most such errors are not wrapped in [config.Error], so
// that systemd keeps retrying: the disk may simply not be mounted yet.
func (d *Daemon) storeError(err error) error {
	switch {
	case isInFile(d.Store): // err does not tell, because Windows reports a missing directory in the same way
		return config.Error{Err: fmt.Errorf("%w: --store must be a directory", err)}
	case errors.Is(err, filestore.ErrInUse):
		return fmt.Errorf("%w: stop the other gossipd, or give this node its own --store directory", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: use chown -R to give the directory to the user that runs gossipd", err)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: create the parent directory, or check --store", err)
	}
	return fmt.Errorf("%w: check the disk, or choose another --store directory", err) // for example, the disk is full
}

// isInFile reports whether path, or its nearest ancestor that exists, is something other than a directory.
func isInFile(path string) bool {
	info, err := os.Stat(path)
	if parent := filepath.Dir(path); err != nil && parent != path {
		return isInFile(parent)
	}
	return err == nil && !info.IsDir()
}

// storeFactor is the ratio of the disk space that a store can take to the size of its entries.
const storeFactor = 3

// warnSmallVolume logs a warning if the entries that cfg allows could fill the file system of the store. The argument
// volume is its size in bytes, or 0 if that is unknown.
func (d *Daemon) warnSmallVolume(cfg gossip.Config, volume int64) {
	keepsKeys := !slices.Equal(cfg.KeepInfos, []string{"-"})
	limit := cmp.Or(cfg.Limits.Bytes, config.DefaultMaxBytes)
	if keepsKeys && volume > 0 && volume < storeFactor*limit {
		d.log.Warn("the volume of --store can fill up before the node refuses writes; enlarge it, or lower --max-bytes",
			"volume", api.Size(volume), "max_bytes", api.Size(limit), "needed", api.Size(storeFactor*limit))
	}
}

// maxStoreHeader is the size in bytes above which the daemon takes a file that describes the store for damaged.
const maxStoreHeader = 1 << 20

// checkFileSizes returns an error if a file in the --store directory is too large for the node, which reads each file
// whole. No node writes such a file, because a file holds about 1 MiB of entries, or a single larger entry. The node
// itself sets a smaller damaged file aside.
func (d *Daemon) checkFileSizes(cfg gossip.Config) error {
	if d.Store == "" {
		return nil
	}
	defer d.exit.begin("checking the sizes of the files")()
	limit := max(2*api.MaxValue, cmp.Or(cfg.Limits.Bytes, config.DefaultMaxBytes))
	entries, _ := os.ReadDir(d.Store) // opening the store reports any error

	var errs []error
	for _, e := range entries {
		path := filepath.Join(d.Store, e.Name())
		if info, err := os.Stat(path); err == nil && info.Size() > limit && strings.HasPrefix(e.Name(), "key-") {
			errs = append(errs, config.Error{Err: fmt.Errorf("%w: it is damaged, so move it out of --store; "+
				"the node then gets the missing keys from its peers", files.SizeError(path, limit))})
		}
	}
	return errors.Join(errs...)
}

// checkOwner returns an error if the --store directory holds the data of another node or cluster. It neither locks
// nor modifies the directory. Package gossip would reject such a store too, but its error could not tell the user
// which flags to change.
func (d *Daemon) checkOwner() error {
	if d.Store == "" {
		return nil
	}
	defer d.exit.begin("checking which node owns it")()
	var owner struct {
		Node          gossip.NodeID
		Name, Cluster string
	}
	data, err := files.Read(filepath.Join(d.Store, "key-gossip.infos"), maxStoreHeader)
	_, text, _ := bytes.Cut(data, []byte("\n"))
	if err != nil || json.Unmarshal(text, &owner) != nil {
		return nil // the store is new, or it is damaged and the node will repair it
	}
	if owner.Cluster != "" && d.Cluster != "" && owner.Cluster != d.Cluster {
		return config.Error{Err: fmt.Errorf("%s belongs to cluster %q: use --cluster %[2]s, "+
			"or choose another --store. If the directory was created by mistake, delete it", d.Store, owner.Cluster)}
	}
	if d.KeepID || d.Name == "" || owner.Node == 0 || owner.Node == gossip.MakeNodeID(d.Name) {
		return nil
	}
	return config.Error{Err: fmt.Errorf("%s belongs to node %q, not %q: to keep using its data, "+
		"use --name %[2]s, or --keep-id to rename the node or if its host name changes on every start. "+
		"If %[2]s is still running, choose another --store", d.Store, owner.Name, d.Name)}
}

// tryStore returns an error if the node would be unable to open the --store directory. It neither locks nor
// modifies a directory that a node has already used.
func (d *Daemon) tryStore() error {
	if d.Store == "" {
		return nil
	}
	defer d.exit.begin("checking the permissions")()
	lock, err := os.OpenFile(filepath.Join(d.Store, "lock"), os.O_RDWR, 0)
	if err == nil {
		return lock.Close()
	}
	const sharingViolation = syscall.Errno(32)
	if runtime.GOOS == "windows" && errors.Is(err, sharingViolation) {
		return nil // a node is running, and Windows lets no other process open the file that it has locked
	}
	if errors.Is(err, fs.ErrNotExist) { // no node has used the directory yet, so check that we can write to it
		dir := d.Store
		if _, err := os.Stat(dir); err != nil {
			dir = filepath.Dir(filepath.Clean(dir))
		}
		var trial string
		if trial, err = os.MkdirTemp(dir, "gossipd-check-"); err == nil {
			return os.Remove(trial)
		}
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	return d.storeError(fmt.Errorf("open store in %s: %w", d.Store, err))
}
