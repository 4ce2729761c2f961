package daemon

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// openStore opens the folder of --store.
func (d *Daemon) openStore() (*filestore.Store, error) {
	store, err := filestore.Open(d.Store)
	if err != nil {
		return nil, storeError(err)
	}
	return store, nil
}

// storeError adds to an error of opening a store what to do about it. Most errors pass by themselves if the
// disk is mounted late.
func storeError(err error) error {
	switch {
	case errors.Is(err, filestore.ErrInUse):
		return fmt.Errorf("%w: end the other gossipd, or give this node a folder of its own with --store", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: make the user who runs gossipd the owner of the folder, with chown -R", err)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: create the folder above it, or correct --store", err)
	case errors.Is(err, syscall.ENOTDIR):
		return config.Error{Err: fmt.Errorf("%w: give this node a folder of its own with --store", err)}
	}
	return fmt.Errorf("%w: mend the disk, or give this node another folder with --store", err) // a full one, say
}

// checkOwner returns an error if the folder of --store has the data of another node or cluster. It neither
// locks nor changes the folder. The library would refuse the data, too, but does not know which flags keep
// it.
func (d *Daemon) checkOwner() error {
	var owner struct {
		Node          gossip.NodeID
		Name, Cluster string
	}
	data, err := os.ReadFile(filepath.Join(d.Store, "key-gossip.infos"))
	_, text, _ := bytes.Cut(data, []byte("\n"))
	if d.Store == "" || err != nil || json.Unmarshal(text, &owner) != nil {
		return nil // it is new, or damaged: the node repairs it
	}
	if owner.Cluster != "" && d.Cluster != "" && owner.Cluster != d.Cluster {
		return config.Error{Err: fmt.Errorf("%s has the data of cluster %q: write --cluster %[2]s, "+
			"or give this node another --store. If the folder is new, you may delete it", d.Store, owner.Cluster)}
	}
	if d.KeepID || d.Name == "" || owner.Node == 0 || owner.Node == gossip.MakeNodeID(d.Name) {
		return nil
	}
	return config.Error{Err: fmt.Errorf("%s has the data of node %q, and this is %q: to go on with them, "+
		"write --name %[2]s, or --keep-id if the host name changes at each start. "+
		"If %[2]s still runs, give this node another --store", d.Store, owner.Name, d.Name)}
}

// tryStore returns why the node could not open the folder of --store. It neither locks nor changes a folder
// that a node has used.
func (d *Daemon) tryStore() error {
	if d.Store == "" {
		return nil
	}
	lock, err := os.OpenFile(filepath.Join(d.Store, "lock"), os.O_RDWR, 0)
	if err == nil {
		return lock.Close()
	}
	if errors.Is(err, fs.ErrNotExist) { // no node has opened the folder yet
		folder := d.Store
		if _, err := os.Stat(folder); err != nil {
			folder = filepath.Dir(filepath.Clean(folder))
		}
		var trial string
		if trial, err = os.MkdirTemp(folder, "gossipd-check-"); err == nil {
			return os.Remove(trial)
		}
	}
	if failed := new(fs.PathError); errors.As(err, &failed) {
		err = failed.Err
	}
	return storeError(fmt.Errorf("open store in %s: %w", d.Store, err))
}
