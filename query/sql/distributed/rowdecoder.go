package distributed

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxLayouts is how many shapes of rows a decoder remembers.
var maxLayouts = sizes.Vary("distributed.maxLayouts", 8, 1)

// entriesPerCheckpoint of a page are decoded in some tens of microseconds.
const entriesPerCheckpoint = 128

// selectorType returns the type of a cached column.
func selectorType(table *schema.Table, selector string) *types.Type {
	c := sql.SelectedColumn(table, selector)
	return (&sql.Scan{Table: table}).TypeOf(plan.ColumnSpec{Name: c.Name, Type: c.Type})
}

// rowDecoder finds the rows in stored pages that a SELECT of some columns returns.
type rowDecoder struct {
	// The row that is being yielded.
	key    []byte   // a rowkey.Key
	values [][]byte // nil is NULL; the bytes are valid as long as the page
	until  int64    // the next expiry among its cells and the static ones
	sawRow bool     // Its partition has a live row before it.

	expired []expiredRow // of all rows so far, live or dead

	columns []*schema.Column
	// These are the places in columns of the partition key and the statics, the clustering key, and the others.
	shared, clustering, regular []int

	partition   int // the length of the rowkey.Partition in key; 0 between partitions
	staticLive  bool
	staticUntil int64

	row     plan.Row
	reader  row.PageReader
	layouts []rowLayout
	arena   []byte // of the page's clustering values
	pace    *pace
}

// rowLayout says where the live rows of one shape have their values.
type rowLayout struct {
	shape   row.Shape
	cells   []int // for each of rowDecoder.regular; -1 is NULL
	missing []int // the places in rowDecoder.columns that have their missing values instead
}

func newRowDecoder(ctx context.Context, table *schema.Table, selectors []string, now int64) *rowDecoder {
	d := &rowDecoder{row: plan.Row{Table: table, Now: now}, values: make([][]byte, len(selectors)), pace: paceInSlot(ctx)}
	for i, selector := range selectors {
		c := sql.SelectedColumn(table, selector)
		switch d.columns = append(d.columns, c); c.Kind {
		case schema.Regular:
			d.regular = append(d.regular, i)
		case schema.Clustering:
			d.clustering = append(d.clustering, i)
		default:
			d.shared = append(d.shared, i)
		}
	}
	return d
}

// begin precedes the first page of a read. If that begins inside a partition, sawRow rules out its static row.
func (d *rowDecoder) begin(from rowkey.Key, sawRow bool) {
	d.partition, d.staticLive = 0, false
	if p, inside := from.Inside(); inside {
		d.key, d.partition, d.sawRow = append(d.key[:0], p...), len(p), sawRow
	}
}

// decode yields the live rows of a page, or fails. It returns where the read goes on: nil at its end, or if yield
// returned false.
func (d *rowDecoder) decode(page []byte, yield func() bool) *row.Position {
	d.reader.Reset(page)
	d.arena = d.arena[:0]
	for entries := 1; ; entries++ {
		if entries%entriesPerCheckpoint == 0 {
			d.pace.Checkpoint()
		}
		event, err := d.reader.Next()
		switch event {
		case row.PagePartition:
			goesOn := entries == 1 && d.isInside(d.reader.Token, d.reader.Key)
			if !goesOn && !d.leave(yield) {
				return nil
			}
			d.enter()
		case row.PageRow:
			if d.takeRow() {
				if !yield() {
					return nil
				}
				d.sawRow = true
			}
		case row.PageEnd:
			eval.Check(err)
			stop := d.reader.Stop()
			if (stop == nil || stop.Done || !d.isInside(stop.Token, stop.Key)) && !d.leave(yield) {
				return nil
			}
			for i := 0; d.partition > 0 && d.staticLive && i < len(d.shared); i++ { // The static row may outlast the page.
				d.values[d.shared[i]] = slices.Clone(d.values[d.shared[i]])
			}
			return stop
		}
	}
}

func (d *rowDecoder) isInside(token vnodes.Token, key []byte) bool {
	return string(rowkey.AppendPartition(make([]byte, 0, 64), token, key)) == string(d.key[:d.partition])
}

// enter begins a partition, or goes on with the one in which the last page ended.
func (d *rowDecoder) enter() {
	if d.partition == 0 {
		d.key = rowkey.AppendPartition(d.key[:0], d.reader.Token, d.reader.Key)
		d.partition, d.sawRow = len(d.key), false
	}
	r := &d.row
	if d.staticLive, d.staticUntil = false, colcache.Never; len(r.Table.Statics) > 0 {
		static := r.Table.Hidden().Visible(d.reader.Header.Static)
		r.Static = static.Index()
		if d.staticLive = len(static) > 0 && exec.IsLive(r.Table, &r.Static, r.Now); static.HasExpiry() {
			d.setStaticKey()
			d.staticUntil = d.noteExpiries(&r.Static)
		}
	}
	r.KeyValues = eval.Must(r.Table.SplitPartitionKey(r.KeyValues, d.reader.Key))
	d.setValues(d.shared)
}

// leave ends a partition, and yields its static row if it has no other.
func (d *rowDecoder) leave(yield func() bool) (more bool) {
	more = true
	if d.partition > 0 && d.staticLive && !d.sawRow {
		d.setStaticKey()
		d.row.Clustering, d.row.Cells, d.until = nil, row.View(nil).Index(), d.staticUntil
		d.setValues(d.clustering)
		d.setValues(d.regular)
		more = yield()
	}
	d.partition = 0
	return more
}

func (d *rowDecoder) setStaticKey() {
	d.key = append(d.key[:0], rowkey.Partition(d.key[:d.partition]).Static()...)
}

func (d *rowDecoder) setValues(places []int) {
	for _, i := range places {
		d.values[i] = d.row.Value(i, d.columns[i])
	}
}

// takeRow decodes the reader's row, and reports whether it is live.
func (d *rowDecoder) takeRow() bool {
	r, cells := &d.row, d.row.Table.Hidden().Visible(d.reader.Row)
	d.key, d.until = rowkey.AppendRow(d.key[:d.partition], d.reader.Clustering), d.staticUntil
	if l := d.layoutOf(cells); l != nil {
		l.shape.PlainAll(d.values, d.regular, cells, l.cells)
		for _, i := range l.missing {
			d.values[i] = d.columns[i].MissingValue()
		}
	} else {
		if r.Cells.Reset(cells); cells.HasExpiry() {
			d.until = min(d.until, d.noteExpiries(&r.Cells))
		}
		if len(cells) == 0 || !exec.IsLive(r.Table, &r.Cells, r.Now) {
			return false
		}
		d.setValues(d.regular)
		d.learnLayout(cells)
	}
	if len(d.clustering) > 0 {
		var err error
		r.Clustering, d.arena, err = r.Table.SplitClusteringInto(r.Clustering, d.arena, d.reader.Clustering)
		eval.Check(err)
		r.Table.Respell(r.Clustering, cells)
		d.setValues(d.clustering)
	}
	return true
}

func (d *rowDecoder) layoutOf(cells row.View) *rowLayout {
	for i := range d.layouts {
		if d.layouts[i].shape.Of(cells) {
			return &d.layouts[i]
		}
	}
	return nil
}

// learnLayout remembers the shape of a live row, if it has one.
func (d *rowDecoder) learnLayout(cells row.View) {
	var l rowLayout
	if len(d.layouts) < maxLayouts && l.shape.Learn(cells) {
		for _, i := range d.regular {
			l.cells = append(l.cells, l.shape.Place(d.columns[i].ID))
			if c := d.columns[i]; c.Missing != nil && l.shape.Place(c.ID) < 0 {
				l.missing = append(l.missing, i)
			}
		}
		d.layouts = append(d.layouts, l)
	}
}

// noteExpiries notes the last expiry among the cells of the current key, and returns the next.
func (d *rowDecoder) noteExpiries(cells *row.Index) (next int64) {
	last, next := row.NoExpiry, int64(colcache.Never)
	for i := range cells.Len() {
		if expiry := cells.At(i).Expiry; expiry <= d.row.Now {
			last = max(last, expiry)
		} else if expiry != row.NoExpiry {
			next = min(next, expiry)
		}
	}
	if last != row.NoExpiry {
		d.expired = append(d.expired, expiredRow{rowkey.Key(d.key), last})
	}
	return next
}
