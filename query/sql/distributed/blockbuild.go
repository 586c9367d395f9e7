package distributed

import (
	"context"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Reading a row costs much more than encoding one of its values. A block that goes to disk therefore gets all columns
// of numbers, times and short texts at once, whichever the query needs.
var maxSpareText = sizes.Vary("distributed.maxSpareText", 256, 4) // bytes a row, of a column that no query has needed

// pagesInBlock is how many times exec.MaxPage the values of a block with spare columns may take.
const pagesInBlock = 3

type tableKey struct {
	table row.StorageID
	epoch uint64
}

// tableHabits is what earlier blocks have shown about the spare columns of a table.
type tableHabits struct {
	wide sync.Map // the selectors of texts above maxSpareText
}

func (r *Runner) habitsOf(key colcache.Key) *tableHabits {
	h, _ := r.habits.LoadOrStore(tableKey{key.Table, key.Epoch}, &tableHabits{})
	return h.(*tableHabits)
}

// spareSelectors returns the columns that are worth storing before a query needs them.
func (s *scan) spareSelectors(key colcache.Key) (list []string) {
	habits := s.habitsOf(key)
	if !s.disk.Accepts() {
		return nil
	}
	short := []types.Kind{types.Varchar, types.Ascii, types.UUID, types.Timeuuid, types.Inet}
	for _, c := range s.node.Selectors {
		_, wide := habits.wide.Load(c.ID)
		if !c.Computed && !wide && (eval.ClassOf(c.Type) != eval.Strings || slices.Contains(short, c.Type.Kind)) {
			list = append(list, c.ID)
		}
	}
	return list
}

// build reads a block from the table, and stores it if it can. The needed columns are loaded. The block also has the
// columns of an earlier one that it replaces.
func (s *scan) build(ctx context.Context, key colcache.Key, needed, earlier []string) *block {
	table, pace := s.node.Table, paceOf(ctx)
	required := union(needed, earlier)
	selectors, maxBytes := required, exec.MaxPage
	durable := !table.Options.Memory
	if durable {
		selectors = union(required, s.spareSelectors(key))
	}
	if len(selectors) > len(needed) {
		maxBytes *= pagesInBlock
	}
	f := s.newFiller(ctx, key, selectors, maxBytes)
	defer f.release()
	_, f.Version, _ = s.Changed(key.Table, 0, f.rest)
	f.fill(ctx)

	keys := colcache.Column{Selector: colcache.KeysSelector, Data: f.keys.Bytes()}
	var columns []colcache.Column
	var stored *colcache.Block
	if durable && f.Rows >= s.disk.MinRows && s.disk.Accepts() {
		columns = append(s.encode(ctx, key, selectors, f.values, len(required), colcodec.S2), keys)
		pace.Disk(sizeOf(columns))
		header := colcache.Header{Key: key, State: f.State, Written: s.Now().Unix()}
		header.From = f.lastExpiry() // A file doesn't list its expired rows.
		stored = s.disk.Store(header, columns)
	}
	var b *block
	if stored != nil {
		b, columns = newBlock(key, table, f.State, stored.Selectors(), stored), columns[:len(needed)]
	} else {
		b, columns = newBlock(key, table, f.State, required, nil), s.encode(ctx, key, required, f.values, len(required), colcodec.None)
		b.keys = eval.Must(colcache.OpenKeys(keys.Data, b.Rows))
	}
	b.expired = f.expired
	b.open(pace, f.values, columns)
	return b
}

// encode encodes the first needed columns of a page, and those of the other selectors that are not wide.
func (s *scan) encode(
	ctx context.Context, key colcache.Key, selectors []string, page *eval.Packer, needed int, c colcodec.Compression,
) (columns []colcache.Column) {
	pace := paceOf(ctx)
	for i, selector := range selectors {
		if i >= needed && page.TextBytes(i) > maxSpareText*page.Rows {
			s.habitsOf(key).wide.Store(selector, true)
			continue
		}
		columns = append(columns, colcache.Column{Selector: selector, Data: page.Encode(i, c)})
		pace.Checkpoint()
	}
	return columns
}

func sizeOf(columns []colcache.Column) (bytes int) {
	for _, c := range columns {
		bytes += len(c.Data)
	}
	return bytes
}

// open adds the first columns of a page to a block, from their encoded form.
func (b *block) open(pace *pace, page *eval.Packer, columns []colcache.Column) {
	for i, c := range columns {
		pace.Checkpoint()
		b.add(c.Selector, eval.Must(eval.OpenPacked(page.Type(i), b.Rows, c.Data)))
	}
}

// union returns a new list: a, then what else b has.
func union(a, b []string) (list []string) {
	for _, s := range slices.Concat(a, b) {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}
