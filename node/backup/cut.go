package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

// A cut gives a backup of transactional tables whole transactions only: see DESIGN.md.

var errUncut = errors.New("transactions could not be cut, because too few nodes took part, or a table was altered or " +
	"written by a large transaction meanwhile")

var errMigrated = fmt.Errorf("a migration is running: %w", errUncut)

func (t *taking) cutStep(ctx context.Context, host string, query url.Values) (cut api.Cut, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err = t.members[host].Call(ctx, http.MethodPost, t.path()+"/cut?"+query.Encode(), nil, &cut)
	return cut, failureOf(host, err)
}

// beginCut precedes the nodes' snapshots.
func (t *taking) beginCut(ctx context.Context, host string) (api.Cut, error) {
	return t.cutStep(ctx, host, url.Values{"step": {"begin"}, "table": t.tables})
}

// wholeFromAll is fromAll within a cut. The last attempt goes on with a note if the cut fails.
func (t *taking) wholeFromAll(
	ctx context.Context, cut *api.Cut, hosts []string, get func(context.Context, remote.Node, *snapshot.Snapshot) error,
) ([]snapshot.Snapshot, error) {
	snapshots, err := t.fromAll(ctx, hosts, get)
	if err == nil {
		err = t.endCut(ctx, cut, hosts, snapshots)
	}
	if errors.Is(err, errUncut) && (t.last || len(t.without) > 0) {
		t.notes = append(t.notes, "The backup may have parts of transactions that committed while it began: "+errUncut.Error())
		return snapshots, nil
	}
	return snapshots, err
}

// endCut has the nodes complete their snapshots. It returns errUncut if those may still have parts of transactions.
func (t *taking) endCut(ctx context.Context, begun *api.Cut, hosts []string, snapshots []snapshot.Snapshot) error {
	if !begun.Begun {
		return nil
	}
	cut, err := t.cutStep(ctx, hosts[0], url.Values{"step": {"end"}})
	if err != nil {
		return errors.Join(errUncut, err)
	}
	added := make([]api.Cut, len(hosts))
	var all errgroup.Group
	for i, host := range hosts {
		if slices.Contains(cut.Nodes, snapshots[i].HostID) {
			all.Go(func() (err error) {
				added[i], err = t.cutStep(ctx, host, url.Values{"step": {"add"}, "node": {cut.Node}, "number": {cut.Number}})
				return err
			})
		}
	}
	if err := all.Wait(); err != nil {
		return err
	}
	complete := map[string]bool{}
	for i := range snapshots {
		if t.uncut[snapshots[i].HostID] = !added[i].Begun; added[i].Begun {
			complete[snapshots[i].HostID], snapshots[i].Files = true, added[i].Files
		}
	}
	if cut.Migrated {
		return errMigrated
	}
	return checkCut(begun.Epochs, complete, snapshots)
}

// checkCut requires that the tables have not changed since they were pinned, and that a majority of the replicas of each
// range have completed their snapshots.
func checkCut(epochs map[string]uint64, complete map[string]bool, snapshots []snapshot.Snapshot) error {
	if len(epochs) == 0 {
		return errUncut
	}
	for _, s := range snapshots {
		st, err := decodeState(s.State)
		if err != nil {
			return err
		}
		tables, _ := st.Catalog.TablesNamed(s.Tables) // gather reports what is wrong
		for _, table := range tables {
			epoch, pinned := epochs[table.Keyspace+"."+table.Name]
			lacksMajority := func(r vnodes.RangeReplicas) bool {
				owners := r.Replicas.Datacenters().Counted(r.Replicas.Old)
				others := slices.DeleteFunc(slices.Clone(owners), func(n *vnodes.Node) bool { return complete[n.ID.String()] })
				return len(owners) > 0 && 2*len(others) >= len(owners)
			}
			if pinned && (epoch != table.Epoch || slices.ContainsFunc(rangesOf(st, table), lacksMajority)) {
				return errUncut
			}
		}
	}
	return nil
}

// commitsAtOnce is how many mutations applyCommits writes at a time.
var commitsAtOnce = sizes.Vary("backup.commitsAtOnce", 256, 1)

// applyCommits writes the commits of a node's cut to the store that was unpacked in dir, if it has any for its tables.
func applyCommits(e *storage.Engine, dir string, tables map[row.StorageID]core.TableKind) error {
	rest, err := os.ReadFile(filepath.Join(dir, snapshot.CommitsFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for len(rest) > 0 && err == nil {
		var some []row.Mutation
		for len(rest) > 0 && len(some) < commitsAtOnce && err == nil {
			var m row.Mutation
			m, rest, err = row.DecodeMutation(rest)
			if _, wanted := tables[m.Storage]; wanted {
				some = append(some, m)
			}
		}
		if err == nil {
			err = e.ApplyParts(some)
		}
	}
	return err
}
