package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
)

// This file lets a node without data give up its own cluster, and join another as a new node.

// formerFolder has the stores of the clusters that a node has given up, in the data directory and in each tablespace.
const formerFolder = "former"

// startOver says that the node gives up its cluster. It is an ErrRestart, and Start does the rest.
type startOver struct {
	via string // the node to join; "": the join list
}

func (startOver) Unwrap() error { return ErrRestart }

func (s startOver) Error() string {
	return "this node's cluster has no data, so the node restarts to join the cluster of " + cmp.Or(s.via, "its seed nodes")
}

// giveWay returns a startOver, unless the node's cluster has got data meanwhile. A node that runs only restarts for it.
// Its start decides again, and then ends its part in the metadata log.
func (n *instance) giveWay(ctx context.Context, e encounter, starting bool) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_ = n.log.CatchUp(ctx) // there is no majority once other members have given way
	check := n.log.Holds
	if starting {
		check = n.log.StopIf
	}
	if ok, err := check(func(st *metalog.State) bool { return e.react(st) == giveWay }); err != nil || !ok {
		return err
	}
	if e.link == byJoinList && alwaysAlone(n.log.State()) { // that cluster may give way too, if it is a single node
		return startOver{}
	}
	return startOver{via: e.at}
}

// otherNameError ends the start of a node whose store belongs to a cluster with another name than cluster_name.
func (n *instance) otherNameError(st *metalog.State) error {
	if seeds := n.seeds(n.jobs.Context()); alwaysAlone(st) && !hasUserData(st) && len(seeds.Addresses)+len(seeds.Missing) > 1 {
		return startOver{}
	}
	return fmt.Errorf("%w: %s holds data of cluster %q, but cluster_name is %q",
		ErrOtherCluster, n.Config.Data, st.Name, n.Config.ClusterName)
}

// startOrStartOver is start, and begins again with an empty store after a startOver.
func startOrStartOver(ctx context.Context, o Options, dir *healing.Directory) (*instance, error) {
	n, err := newNode(o, dir).start(ctx)
	over, ok := errors.AsType[startOver](err)
	if !ok {
		return n, err
	}
	if err := setClusterAside(o, over); err != nil {
		return nil, fmt.Errorf("set the store of this node's own cluster aside: %w", err)
	}
	n = newNode(o, dir)
	n.joinVia = over.via
	return n.start(ctx)
}

// setClusterAside moves the store and the folders that depend on it. Keys and certificates stay. The data directory's
// store moves last, so that the start after a crash does the rest.
func setClusterAside(o Options, over startOver) error {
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
	o.Logger.Warn("this node's cluster had no data; the node now joins another cluster as a new node",
		"join", cmp.Or(over.via, strings.Join(o.Config.Join, ",")), "former_store", filepath.Join(o.Config.Data, aside))
	return nil
}

// storeSiblings returns the files and folders of the data directory that are written only once the store exists.
func storeSiblings() []string {
	return []string{"hints", "snapshots", timeline.Folder, security.ColumnsFolder, healing.RecordFile}
}
