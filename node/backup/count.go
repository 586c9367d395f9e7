package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/remote"
	"github.com/nodedb/nodedb/node/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// RowCounts is what became of the rows of a restore. The static columns of a partition count as one row.
type RowCounts struct {
	// Written is the number of live rows in the backup. Each counts once, however many replicas had it.
	Written int64 `json:"rows_written"`
	// Hidden is how many of those don't read as in the backup, because the table has newer writes or deletes.
	Hidden int64 `json:"rows_hidden"`
}

// rowCounter counts the rows of a restore. Replicas in a backup overlap and may disagree, so it merges the outlines of their
// rows (snapshot.Outline) in a scratch store, whose memory is bounded. Afterwards it reads that store once, and has a node
// compare what it finds with the tables.
//
// A failure to count is kept in err, and doesn't stop the restore.
type rowCounter struct {
	dir   string
	store *storage.Engine
	err   error
}

func newRowCounter(r *reading) *rowCounter {
	c := &rowCounter{}
	if c.dir, c.err = os.MkdirTemp(r.scratch, "nodedb-count-"); c.err != nil {
		return c
	}
	c.store, c.err = storage.Open(storage.Options{
		Dir:        c.dir,
		Sync:       storage.SyncPeriodic,
		CacheBytes: 8 << 20,
		RowBytes:   1,              // no cache of rows
		Fatal:      func(error) {}, // writes and reads fail with the reason
	})
	if c.err == nil {
		c.err = r.setTables(c.store)
	}
	return c
}

func (c *rowCounter) close() {
	if c.store != nil {
		_ = c.store.Close() // nothing in it is needed again
	}
	_ = os.RemoveAll(c.dir)
}

// add takes a page of one replica's rows.
func (c *rowCounter) add(t *schema.Table, page []byte) {
	if c.err != nil {
		return
	}
	var outlines []row.Mutation
	if outlines, c.err = snapshot.Outline(t, page); c.err != nil || len(outlines) == 0 {
		return
	}
	done := make(chan error, 1)
	c.store.Apply(outlines, func(err error) { done <- err })
	c.err = <-done
}

// count counts one table, once all its rows are written. Only a table that existed before can hide any.
func (c *rowCounter) count(ctx context.Context, n remote.Node, from *schema.Table, to *target) (counts RowCounts, err error) {
	if c.err != nil {
		return counts, c.err
	}
	spec := storage.ReadSpec{
		Storage:   from.Storage,
		Range:     vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken},
		Now:       time.Now().Unix(),
		ByteLimit: pageBytes,
	}
	var page []byte
	for {
		if page, err = c.store.Read(ctx, &spec, page); err != nil {
			return counts, err
		}
		live, rows, stop, err := liveRows(page, &spec)
		if err != nil {
			return counts, err
		}
		counts.Written += rows
		if rows > 0 && to.existed {
			var answer node.HiddenRows
			err := to.post(ctx, n, "/hidden", append(bytes.Clone(to.layout), live...), &answer)
			if lacksRoute(err) {
				err = fmt.Errorf("%s runs an older release", n.Host)
			}
			if err != nil {
				return counts, err
			}
			counts.Hidden += answer.Hidden
		}
		if spec.After = stop; stop == nil {
			return counts, nil
		}
	}
}

// liveRows returns a page with only the live rows of one that was read by spec, their number, and where to read on.
func liveRows(page []byte, spec *storage.ReadSpec) (live []byte, rows int64, stop *row.Position, err error) {
	var in row.PageReader
	var out row.PageWriter
	in.Reset(page)
	out.Reset(nil)
	for {
		switch event, err := in.Next(); {
		case err != nil:
			return nil, 0, nil, err
		case event == row.PageEnd:
			return out.Finish(nil), rows, in.Stop().Clone(), nil
		case event == row.PagePartition:
			header, err := row.DecodeHeader(in.HeaderBytes)
			if err != nil {
				return nil, 0, nil, err
			}
			continued := spec.After != nil && spec.After.Clustering != nil && bytes.Equal(spec.After.Key, in.Key)
			if continued || !header.Static.LiveAt(spec.Now) {
				out.Partition(in.Token, in.Key, nil)
				continue
			}
			static := row.Header{Deletion: row.NoDeletion, Static: header.Static}
			out.Partition(in.Token, in.Key, static.Append(nil))
			rows++
		case event == row.PageRow && in.Row.LiveAt(spec.Now):
			out.Row(in.Clustering, in.Row)
			rows++
		}
	}
}

// lacksRoute reports whether a node answered as a release from before a route does.
func lacksRoute(err error) bool {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	return ok && (refusal.Status == http.StatusNotFound || refusal.Status == http.StatusMethodNotAllowed)
}
