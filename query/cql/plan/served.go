package plan

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// This file is about a client's statements on the tables that the APIs of S3 and DynamoDB serve.

// ReviewServed adds a warning for each of a client's writes that edits the records of an S3 bucket.
func (p *Plan) ReviewServed(writes []*Write) {
	for _, w := range writes {
		if w.changesObjects() {
			p.Warn(WarnAlways, fmt.Sprintf("Table %s stores the objects of an S3 bucket. This write bypasses the S3 port, so it "+
				"can make an object unreadable, or leave data that is never freed. Use PutObject, CopyObject or "+
				"DeleteObjects", w.Table.FullName()))
		}
	}
}

// CheckStreams refuses a client's write that would remove items without records in their DynamoDB stream.
func CheckStreams(writes []*Write) error {
	for _, w := range writes {
		t := w.Table
		switch {
		case !t.HasItemStream():
		case len(t.Clustering) > 0 && (w.Remove == RemovePartition || w.Remove == RemoveRange):
			return wire.Errorf(wire.CodeInvalid, "%s", t.UnrecordedDeletion())
		case w.maySetTTL():
			return wire.Errorf(wire.CodeInvalid, "The DynamoDB stream of %s would get no record when this TTL expires. "+
				"Use an attribute and UpdateTimeToLive, or disable the stream first", t.FullName())
		}
	}
	return nil
}

func (w *Write) maySetTTL() bool {
	return w.TTL != nil && (!w.TTL.Constant() || len(w.TTL.Value) > 0 && types.Int32(w.TTL.Value) != 0)
}

// changesObjects reports a write to a bucket's tables, unless it only sets columns that a user has added.
func (w *Write) changesObjects() bool {
	if w.Table.Keyspace != schema.BucketKeyspace {
		return false
	}
	for _, layout := range []schema.Layout{schema.BucketRecords, schema.BucketChunks} {
		inLayout := func(c Cell) bool {
			return slices.ContainsFunc(layout, func(d schema.ColumnDef) bool { return d.Name == c.Column.Name })
		}
		if layout.Fits(w.Table) {
			return w.Inserts || w.Remove != RemoveNothing || slices.ContainsFunc(slices.Concat(w.Cells, w.Statics), inLayout)
		}
	}
	return false
}

// HasNumberKey reports whether DynamoDB's API finds the table's partitions by a number. The API looks only for 1, and
// not for 1.0, so statements convert such keys in the way that they convert -0.
func HasNumberKey(t *schema.Table) bool {
	return t.ServesItems() && t.PartitionKey[0].Type.Kind == types.Decimal
}

// KeyForm returns the one form of a value, or of a list of values, of a column for which NeedsOneFloat holds.
func KeyForm(t *types.Type, value []byte) []byte {
	if t.Kind == types.Decimal || t.Kind == types.List && t.Elems[0].Kind == types.Decimal {
		return eachNumber(t, value, numberKey)
	}
	return OneFloat(t, value)
}

// eachNumber converts a decimal, or those of a list.
func eachNumber(t *types.Type, value []byte, convert func([]byte) []byte) []byte {
	switch {
	case len(value) == 0:
		return value
	case t.Kind == types.Decimal:
		return convert(value)
	}
	out := types.AppendCount(nil, types.Count(value))
	for it := t.Elements(value); it.Next(); {
		out = types.AppendElement(out, eachNumber(it.Type(), it.Value(), convert))
	}
	return out
}

// numberKey returns the bytes that the API gives a decimal. A number far outside the API's range stays as it is.
func numberKey(value []byte) []byte {
	const limit = 256 // of the bytes and of the exponent
	if scale := types.Int32(value); len(value) > limit || scale < -limit || scale > limit {
		return value
	}
	if n, err := jsontree.NewNumber(string(types.DecimalType.AppendText(nil, value))); err == nil {
		return schema.KeyAttribute{Type: "N"}.ColumnValue(n)
	}
	return value
}
