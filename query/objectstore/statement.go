package objectstore

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// statement is a read or write of a bucket's tables, with the values of its bind parameters.
type statement struct {
	form
	values [][]byte
}

// form identifies the plan of a statement.
type form struct {
	verb  verb
	guard guard
}

// verb is a statement without its guard: see form.tree.
type verb uint8

const (
	saveRecord verb = iota
	touchRecord
	deleteRecord
	readRecord
	scanListed // reads listedColumns of a range of keys
	scanWhole  // likewise, wholeColumns
	scanParts
	closeShard
	reopenShard
	writeChunk // this verb and the following ones are for the table of chunks
	readChunk
	deleteChunk
)

// guard is the IF clause of a lightweight transaction. The zero value is none.
type guard struct {
	exists bool
	equal  string // a column that must have the value of a bind parameter
	null   string // a column that must be null
}

var (
	ifExists  = guard{exists: true}
	ifNew     = guard{null: "version"}
	ifVersion = guard{equal: "version"}
)

func (v verb) with(values ...[]byte) statement { return statement{form{verb: v}, values} }

// when adds a guard, and the value for its column equal.
func (s statement) when(g guard, values ...[]byte) statement {
	return statement{form{s.verb, g}, slices.Concat(s.values, values)}
}

// The columns that reads select.
var (
	listedColumns = []string{"key", "id", "number", "size", "etag", "modified", "checksum", "writer"}
	wholeColumns  = slices.Concat(listedColumns, []string{"content_type", "metadata", "headers", "upload", "version", "parts", "data"})
)

// tree builds the statement for its table.
func (f form) tree(t cql.Name) cql.Statement {
	var conditions []cql.Relation
	if f.guard.equal != "" {
		conditions = build.Equal(f.guard.equal)
	}
	if f.guard.null != "" {
		conditions = append(conditions, build.Is(f.guard.null, build.Null))
	}
	// A default TTL that somebody gives a table must not expire a record and leave its chunks, or the reverse.
	update := func(ttl int64, where []cql.Relation, columns ...string) cql.Statement {
		st := build.Update(t, where, columns...)
		st.Using.TTL, st.If, st.IfExists = build.Int(ttl), conditions, f.guard.exists
		return st
	}
	remove := func(where []cql.Relation, columns ...string) cql.Statement {
		st := build.Delete(t, where, columns...)
		st.If, st.IfExists = conditions, f.guard.exists
		return st
	}
	record, chunk := build.Equal("shard", "kind", "key", "id", "number"), build.Equal("part", "number")
	keys := append(build.Equal("shard", "kind"), build.Compare("key", cql.GreaterEq), build.Compare("key", cql.Less))
	switch f.verb {
	case saveRecord:
		return update(0, record, wholeColumns[3:]...) // those after the key
	case touchRecord:
		return update(0, record, "modified", "version")
	case deleteRecord:
		return remove(record)
	case readRecord:
		return build.Select(t, record, wholeColumns...)
	case scanListed:
		return build.Select(t, keys, listedColumns...)
	case scanWhole:
		return build.Select(t, keys, wholeColumns...)
	case scanParts:
		return build.Select(t, append(record[:4], build.Compare("number", cql.Greater)), wholeColumns...)
	case closeShard:
		return update(fenceSeconds, build.Equal("shard"), "closing")
	case reopenShard:
		return remove(build.Equal("shard"), "closing")
	case writeChunk:
		return update(0, chunk, "crc32c", "data")
	case readChunk:
		return build.Select(t, chunk, "crc32c", "data")
	default:
		// The tombstones of cells replace the data in the next compaction, whereas a partition's would wait for a purge.
		return remove(chunk, "crc32c", "data")
	}
}

func (b *Bucket) plan(f form) (*plan.Plan, error) {
	if p, ok := b.plans.Load(f); ok {
		return p.(*plan.Plan), nil
	}
	table := cql.Name{Name: b.Table.Name}
	if f.verb >= writeChunk {
		if table.Name = b.Table.CompanionName(); b.Chunks == nil {
			return nil, fmt.Errorf("%w: the bucket lacks its table of chunks, %s.%s, or its columns were altered; restore "+
				"that table, or create the bucket again to get an empty one", ErrDamaged, b.Table.Keyspace, table.Name)
		}
	}
	st := f.tree(table)
	p, err := build.Plan(st, b.store.exec.SchemaOf(b.catalog), b.Table.Keyspace)
	if err != nil {
		return nil, err
	}
	p.Text = cql.Format(st) // for warnings in the log
	b.plans.Store(f, p)
	return p, nil
}
