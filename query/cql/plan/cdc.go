package plan

import (
	"crypto/md5"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A table with a change log also has a CDC table: a virtual table that shows the log in ScyllaDB's format. No catalog
// has it. Only a CQL SELECT and system_schema know it, and query/changes/changefeed computes its rows.

// The names of ScyllaDB's format.
const (
	CDCSuffix = "_scylla_cdc_log"

	CDCStreamID   = "cdc$stream_id"
	CDCTime       = "cdc$time"
	CDCSequence   = "cdc$batch_seq_no"
	CDCEndOfBatch = "cdc$end_of_batch"
	CDCOperation  = "cdc$operation"
	CDCTTL        = "cdc$ttl"
	// These come before the name of a column.
	CDCDeleted         = "cdc$deleted_"
	CDCDeletedElements = "cdc$deleted_elements_"
)

// CDCStreams is the number of streams of every CDC table. The format has one list of them for the whole cluster, so
// they are equal slices of the ring, whatever streams a table's log has.
const CDCStreams = 16

// CDCStream returns the id of a stream. Consumers divide their work by its index.
//
//	| first token i64 | 38 zero bits | index, 22 bits | version = 1, 4 bits |      (big-endian)
func CDCStream(index int) []byte {
	first := uint64(index)*(1<<64/CDCStreams) ^ 1<<63
	return types.AppendInt64(types.AppendInt64(nil, int64(first)), int64(index)<<4|1)
}

// CDCSource is where the rows of a CDC table come from.
type CDCSource struct {
	Base  *schema.Table
	Masks map[string]*Expr // of Base's columns, by name, for a role without UNMASK
}

// CDCTable returns the CDC table of a table of k. It returns nil if the table has no log, or if a name is taken.
func CDCTable(k *schema.Keyspace, base *schema.Table) *schema.Table {
	if base == nil || base.Log == nil {
		return nil
	}
	name := base.Name + CDCSuffix
	if k.Tables.Get(name) != nil || k.View(name) != nil || k.SQLViews[name] != "" {
		return nil
	}
	t := &schema.Table{
		Keyspace: base.Keyspace, Name: name, ID: md5.Sum(slices.Concat(base.ID[:], []byte(CDCSuffix))), Virtual: true, NextColumn: 1,
		PartitionKey: []*schema.Column{{Name: CDCStreamID, Kind: schema.PartitionKey, Type: types.BlobType}},
		Clustering: []*schema.Column{
			{Name: CDCTime, Kind: schema.Clustering, Type: types.TimeuuidType},
			{Name: CDCSequence, Kind: schema.Clustering, Position: 1, Type: types.IntType},
		},
		Options: schema.TableOptions{Comment: "CDC log for " + base.Keyspace + "." + base.Name},
	}
	names, unique := map[string]bool{CDCStreamID: true, CDCTime: true, CDCSequence: true}, true
	add := func(name string, of *types.Type) {
		t.Regulars = append(t.Regulars, &schema.Column{Name: name, ID: t.NextColumn, Kind: schema.Regular, Position: -1, Type: of})
		t.NextColumn++
		unique, names[name] = unique && !names[name], true
	}
	add(CDCEndOfBatch, types.BooleanType)
	add(CDCOperation, types.TinyintType)
	add(CDCTTL, types.BigintType)
	for _, c := range base.Columns {
		value, element := cdcTypes(c.Type)
		if add(c.Name, value); c.Kind == schema.Static || c.Kind == schema.Regular {
			add(CDCDeleted+c.Name, types.BooleanType)
		}
		if element != nil {
			add(CDCDeletedElements+c.Name, types.NewSet(element, true))
		}
	}
	if !unique {
		return nil
	}
	return t.Index()
}

// cdcTypes returns the type of what is written to a column, and for a non-frozen one the type that names an element.
func cdcTypes(t *types.Type) (value, element *types.Type) {
	switch {
	case !t.IsMultiCell():
		return t, nil
	case t.Kind == types.List:
		return types.NewMap(types.TimeuuidType, t.Elems[0], true), types.TimeuuidType
	case t.Kind == types.UDT:
		return t.Freeze(), types.SmallintType
	}
	return t.Freeze(), t.Elems[0]
}

// cdcBase returns the table with a log whose CDC table a name means, or nil.
func (c *compiler) cdcBase(n cql.Name) *schema.Table {
	name, named := strings.CutSuffix(n.Name, CDCSuffix)
	if !named {
		return nil
	}
	if _, err := c.lookup(n); err == nil {
		return nil
	}
	n.Name = name
	if base, err := c.lookup(n); err == nil && base.Log != nil && base.Base == nil {
		return base
	}
	return nil
}

// useSelected is use for a SELECT, which may read a CDC table. The plan then depends on the base table.
func (c *compiler) useSelected(n cql.Name) (*CDCSource, error) {
	base := c.cdcBase(n)
	if base == nil {
		return nil, c.use(n)
	}
	t := CDCTable(c.schema.Catalog.Keyspaces[base.Keyspace], base)
	if t == nil {
		return nil, at(n, "%s has no CDC table, because a name that it needs is taken, such as that of a column cdc$time. "+
			"Read its changes with nodedb changes", base.FullName())
	}
	n.Keyspace, n.Name = base.Keyspace, base.Name
	err := c.use(n)
	source := &CDCSource{Base: base, Masks: map[string]*Expr{}}
	c.masking = true
	for _, col := range base.Columns {
		if col.Mask != nil && err == nil {
			source.Masks[col.Name], err = c.seen(col)
		}
	}
	if err != nil {
		return nil, err
	}
	c.masking, c.table = false, t
	for i, col := range t.Columns {
		c.ordinal[col] = i
	}
	return source, c.charge(2 * columnBytes * len(t.Columns))
}

// isCDC reports whether t is a CDC table.
func isCDC(t *schema.Table) bool { return t.Virtual && strings.HasSuffix(t.Name, CDCSuffix) }

// cdcStamp evaluates WRITETIME and TTL in a CDC table. Consumers tell a null tuple by its WRITETIME.
func (e *Expr) cdcStamp(r *Row) []byte {
	if e.Op == OpTTL || r.Values[slices.Index(r.Table.Columns, e.Column)] == nil {
		return nil
	}
	return types.AppendInt64(nil, r.Written)
}
