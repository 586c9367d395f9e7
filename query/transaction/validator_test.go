package transaction

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// indexedPartition is a cluster with one partition of the rows 0 to 3, of which the odd ones match an index.
type indexedPartition struct {
	clockOnly
	static    string
	workLimit int // in rows
}

// page has the header only if it has a matching row, as in storage.
func (p indexedPartition) page(after *row.Position) (page []byte, stop *row.Position) {
	const rows = 4
	from, key := 0, []byte("k")
	if after != nil {
		from = int(after.Clustering[0]) + 1
	}
	end := min(from+p.workLimit, rows)
	var w row.PageWriter
	w.Reset(nil)
	if from|1 < end {
		header := row.Header{Deletion: row.NoDeletion, Static: fragmentOf(0, cell(stamp, p.static))}
		w.Partition(1, key, header.Append(nil))
	}
	for i := from | 1; i < end; i += 2 {
		w.Row([]byte{byte(i)}, fragmentOf(0, cell(stamp, "v")))
	}
	if end < rows {
		stop = &row.Position{Token: 1, Key: key, Clustering: []byte{byte(end - 1)}}
	}
	return w.Finish(stop), stop
}

func (p indexedPartition) Read(_ context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	page, _ := p.page(r.Spec.After)
	done(page, nil)
}

func TestIndexScanIsValidatedWhereverItsPagesStop(t *testing.T) {
	table := *plainTable
	table.NextColumn = 2
	for first := 1; first <= 4; first++ {
		b := newBuffer()
		t.Cleanup(b.Close)
		spec := storeapi.ReadSpec{Storage: table.Storage, Match: &storeapi.Match{}}
		for more := true; more; more = spec.After != nil {
			page, stop := indexedPartition{static: "old", workLimit: first}.page(spec.After)
			if err := b.noteScan(&table, &spec, page); err != nil {
				t.Fatal(err)
			}
			spec.After = stop
		}
		for again := 1; again <= 4; again++ {
			for _, static := range []string{"old", "new"} {
				b.validator.cluster = indexedPartition{static: static, workLimit: again}
				err := inParallel(b.reads.roundScans(), func(s *scan) error { return b.validator.rescan(t.Context(), s) })
				if static == "old" && err != nil || static == "new" && !IsConflict(err) {
					t.Errorf("pages of %d rows, then of %d with the %s static cell: %v", first, again, static, err)
				}
			}
		}
	}
}
