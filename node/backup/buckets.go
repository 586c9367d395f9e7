package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/nodedb/nodedb/query/server/s3"
	"github.com/nodedb/nodedb/query/server/s3/objectstore"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxNamedObjects bounds the damaged objects that the error of a restore names for each bucket.
const maxNamedObjects = 20

// isOneBucket reports whether tables are the two tables of one S3 bucket, the main one first.
func isOneBucket(tables []*schema.Table) bool {
	return len(tables) == 2 && objectstore.HoldsRecords(tables[0]) && tables[1].Keyspace == tables[0].Keyspace &&
		tables[1].Name == objectstore.ChunksTable(tables[0].Name)
}

// nameOf returns the name that a table gets. The chunks of a bucket follow the new name of its main table.
func (k *keyspacePlanner) nameOf(from *schema.Table) string {
	switch {
	case k.table == "":
		return from.Name
	case isOneBucket(k.tables) && from == k.tables[1]:
		return objectstore.ChunksTable(k.table)
	}
	return k.table
}

// checkBuckets reads the objects of the restored S3 buckets. The nodes take their snapshots at slightly different times,
// so a backup may have the manifest of an object that was uploaded at that moment, and lack some of its chunks.
func (r *restoring) checkBuckets(ctx context.Context) error {
	var failures []error
	for _, from := range r.tables {
		if !objectstore.HoldsRecords(from) {
			continue
		}
		to := r.targets[from]
		c, err := r.checkBucket(ctx, to)
		switch {
		case lacksRoute(err):
			r.notes = append(r.notes, fmt.Sprintf("The node runs an older release, so the objects in %s were not checked.", to))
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

func (r *restoring) checkBucket(ctx context.Context, to *target) (s3.BucketCheck, error) {
	body, err := r.node.Open(ctx, http.MethodGet, s3.CheckPath(to.keyspace, to.name), nil)
	if err != nil {
		return s3.BucketCheck{}, err
	}
	defer func() { _ = body.Close() }()
	return s3.ReadCheck(body, func(s3.BucketCheck) {})
}
