package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxNamedObjects bounds the damaged objects that the error of a restore names for each bucket.
const maxNamedObjects = 20

// The nodes take their snapshots at slightly different times. One could have the manifest of an object that was just
// finished, while another lacks its chunks. So a backup takes two rounds of snapshots: first of the buckets' records, and
// when all nodes have answered, of everything. A restore reads records from the first round, and chunks from the second.
// Chunks are written before their manifest, and stay for an hour after it was replaced, so the second round has them all.

// recordsSuffix ends the name of a snapshot of the first round.
const recordsSuffix = "-records"

func isBucket(t *schema.Table) bool { return t.Has(schema.TraitBucket) }

// snapshotRecords takes the first round of snapshots, if the backup includes a bucket.
func (t *taking) snapshotRecords(ctx context.Context, hosts []string, tables []*schema.Table) ([]snapshot.Snapshot, error) {
	if t.buckets = slices.ContainsFunc(tables, isBucket); !t.buckets {
		return nil, nil
	}
	query := t.snapshotQuery()
	query.Set("bucket_records", "true")
	return t.fromAll(ctx, hosts, func(ctx context.Context, n remote.Node, s *snapshot.Snapshot) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return n.Call(ctx, http.MethodPost, t.path()+recordsSuffix+"/take?"+query.Encode(), nil, s)
	})
}

// addRecords adds the first round of snapshots to a backup that has the second. They supply the buckets that all of
// them have. A bucket that is newer than one of them is read from the second round.
func (m *manifest) addRecords(first []snapshot.Snapshot) error {
	tables := slices.DeleteFunc(allTables(m.state.Catalog), func(t *schema.Table) bool { return !t.Has(schema.TraitBucket) })
	for _, s := range first {
		state, err := decodeState(s.State)
		if err != nil {
			return fmt.Errorf("the snapshot of %s: %w", s.Address, err)
		}
		if !m.hasReplicasOf(state, s.Tables) {
			return errRingChanged
		}
		tables = slices.DeleteFunc(tables, func(t *schema.Table) bool {
			then, existed := state.Catalog.TableByStorage(t.Storage)
			return !existed || !slices.Contains(s.Tables, nameOf(then))
		})
	}
	var names []string
	for _, t := range tables {
		names = append(names, nameOf(t))
	}
	for i := 0; i < len(first) && len(names) > 0; i++ {
		m.addPart(&first[i], names)
	}
	return nil
}

// sameKind reports whether two parts are of the same round of snapshots.
func (p *part) sameKind(other *part) bool { return (len(p.Records) > 0) == (len(other.Records) > 0) }

// supplies reports whether a table's rows are read from a part. A restore to a time may know the table by another name.
func (m *manifest) supplies(p *part, t *schema.Table) bool {
	if then, ok := m.state.Catalog.TableByStorage(t.Storage); ok {
		t = then
	}
	last := &m.Nodes[len(m.Nodes)-1] // of the first round, if there was one
	return slices.Contains(last.Records, nameOf(t)) == (len(p.Records) > 0)
}

// whyNotBuckets explains why buckets can't be restored to a time, if their chunks are among the tables without a log.
func whyNotBuckets(tables []*schema.Table, unlogged []string) (reasons []string) {
	for _, t := range tables {
		if chunks := t.Keyspace + "." + t.CompanionName(); t.Has(schema.TraitBucket) && slices.Contains(unlogged, chunks) {
			reasons = append(reasons, fmt.Sprintf("%s is an S3 bucket, whose data is in %s. Restoring it to a time "+
				"requires a change log on both tables.", t.FullName(), chunks))
		}
	}
	return reasons
}

// checkBuckets reads the objects of the restored S3 buckets. A backup of a snapshot that the nodes already had was taken
// in one round, so it may lack chunks of an object that was finished at that moment.
func (r *restoring) checkBuckets(ctx context.Context) error {
	var failures []error
	for _, from := range r.tables {
		if !from.Has(schema.TraitBucket) {
			continue
		}
		to := r.targets[from]
		c, err := r.checkBucket(ctx, to)
		switch {
		case err != nil:
			failures = append(failures, fmt.Errorf("the objects in %s could not be checked: %w", to, err))
		case c.Damaged > 0:
			var keys []string
			for _, o := range c.Listed[:min(len(c.Listed), maxNamedObjects)] {
				keys = append(keys, fmt.Sprintf("%q", o.Key))
			}
			failures = append(failures, fmt.Errorf("%d of the %d objects in %s lack chunks, among them %s; upload them "+
				"again or delete them", c.Damaged, c.Objects, to, strings.Join(keys, ", ")))
		default:
			r.notes = append(r.notes, fmt.Sprintf("All %d objects in %s are whole.", c.Objects, to))
		}
	}
	if len(failures) > 0 {
		return fmt.Errorf("all rows were restored, but %w\nnodedb check-bucket repeats this check", errors.Join(failures...))
	}
	return nil
}

func (r *restoring) checkBucket(ctx context.Context, to *target) (objectstore.BucketCheck, error) {
	body, err := r.node.Open(ctx, http.MethodGet, objectstore.CheckPath(to.keyspace, to.name), nil)
	if err != nil {
		return objectstore.BucketCheck{}, err
	}
	defer func() { _ = body.Close() }()
	return objectstore.ReadCheck(body, func(objectstore.BucketCheck) {})
}
