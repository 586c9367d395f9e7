package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file lets a node that was tried alone, and has no data, join a cluster as a new node.

// formerFolder has the stores of the clusters that a node has given up, in the data directory and in each tablespace.
const formerFolder = "former"

// errStartOver says that the node gives up its cluster. It is an ErrRestart, and Start does the rest.
var errStartOver error = startOverError{}

type startOverError struct{}

func (startOverError) Unwrap() error { return ErrRestart }

func (startOverError) Error() string {
	return "this node is a cluster of its own without data, and restarts to join the cluster of its seed nodes"
}

// alwaysAlone reports whether a cluster has never had a second member.
func alwaysAlone(st *metalog.State) bool { return len(st.Members) == 1 && len(st.Removed) == 0 }

// hasUserData reports whether users have created anything. Tables, databases and buckets are all in keyspaces.
func hasUserData(c *schema.Catalog) bool {
	return len(c.Keyspaces) > 0 || len(c.Roles.ServiceLevels()) > 0 ||
		slices.ContainsFunc(c.Roles.Names(), func(name string) bool { return name != security.FirstAdministrator })
}

// mayStartOver reports whether the node has nothing to lose, and other seed nodes to join.
func (n *instance) mayStartOver(ctx context.Context) bool {
	if st := n.log.State(); !alwaysAlone(st) || hasUserData(st.Catalog) {
		return false
	}
	seeds := n.seeds(ctx)
	return len(seeds.Addresses)+len(seeds.Missing) > 1
}

// otherNameError ends the start of a node whose store belongs to a cluster with another name than cluster_name.
func (n *instance) otherNameError(stored string) error {
	if n.mayStartOver(n.jobs.Context()) {
		return errStartOver
	}
	return fmt.Errorf("%w: %s holds data of cluster %q, but cluster_name is %q",
		ErrOtherCluster, n.Config.Data, stored, n.Config.ClusterName)
}

// startOrStartOver is start, and begins again with an empty store after errStartOver.
func startOrStartOver(ctx context.Context, o Options, dir *healing.Directory) (*instance, error) {
	former := newNode(o, dir)
	n, err := former.start(ctx)
	if !errors.Is(err, errStartOver) {
		return n, err
	}
	if former.mayStartOver(ctx) { // another node may have joined it before it closed
		if err := setClusterAside(o); err != nil {
			return nil, fmt.Errorf("set the store of this node's own cluster aside: %w", err)
		}
	}
	return newNode(o, dir).start(ctx)
}

// setClusterAside moves the store and the folders that depend on it. Keys and certificates stay. The data directory's
// store moves last, so that the start after a crash does the rest.
func setClusterAside(o Options) error {
	tablespaces, err := tablespace.Parse(o.Config.Tablespaces)
	if err != nil {
		return err
	}
	aside := filepath.Join(formerFolder, o.Host.Wall().UTC().Format("20060102T150405.000Z"))
	for _, t := range append(tablespaces, tablespace.Tablespace{Dir: o.Config.Data}) {
		to := filepath.Join(t.Dir, aside)
		if err := disk.MakeDir(o.FS, to); err != nil {
			return err
		}
		for _, name := range append(storeSiblings(), "store") {
			err := o.FS.Rename(filepath.Join(t.Dir, name), filepath.Join(to, name))
			if errors.Is(err, os.ErrNotExist) {
				continue
			}
			if err := errors.Join(err, disk.SyncDir(o.FS, to), disk.SyncDir(o.FS, t.Dir)); err != nil {
				return err
			}
		}
	}
	o.Logger.Warn("this node was a cluster of its own without data; it now joins its seed nodes as a new node",
		"join", o.Config.Join, "former_store", filepath.Join(o.Config.Data, aside))
	return nil
}

// storeSiblings returns the files and folders of the data directory that are written only once the store exists.
func storeSiblings() []string {
	return []string{"hints", "snapshots", timeline.Folder, security.ColumnsFolder, healing.RecordFile}
}
