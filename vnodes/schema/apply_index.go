package schema

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxIndexes bounds the indexes of a table: each write adds to all of them.
const MaxIndexes = 100

// notInNames is what a name that is made for an index leaves out of a table's and a column's.
var notInNames = regexp.MustCompile(`\W`)

func (e *edit) createIndex() (Target, error) {
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	t := k.Tables.Get(e.ch.Name)
	if t == nil {
		return Target{}, dberr.With(dberr.UndefinedTable, missing("Table '%s' doesn't exist", e.ch.Name))
	}
	if defs := e.ch.txn().Unique; len(defs) > 0 {
		return e.createUnique(k, t, defs[0])
	}
	x := &Index{Name: e.ch.Index.Name, Column: e.ch.Index.Column, Target: e.ch.Index.Target, Using: e.ch.Index.Using, Options: maps.Clone(e.ch.Index.Options)}
	if _, same := k.Index(x.Name); same != nil {
		if e.ch.IfExists {
			return Target{}, nil
		}
		return Target{}, about("INDEX "+x.Name, indexExists(x.Name))
	}
	if x.Class() == ClassGlobal {
		x.Using, x.Building = ClassGlobal, true
		if err := x.checkGlobal(t); err != nil {
			return Target{}, err
		}
	}
	if shape := e.ch.sql().Shape; shape != nil {
		err = cmp.Or(t.Supports(FeatureLocalIndex), x.takeShape(t, shape))
	} else {
		err = x.settle(t)
	}
	if err != nil {
		return Target{}, err
	}
	if x.Name == "" {
		x.Name = k.freeName(notInNames.ReplaceAllString(t.Name+"_"+x.Column+"_idx", ""))
	} else if k.checkName("Index", x.Name) != nil {
		return Target{}, about("INDEX "+x.Name, badOption("Illegal index name %s", x.Name))
	}
	if same := x.duplicateIn(t); same != nil {
		if e.ch.IfExists && maps.Equal(same.Options, x.Options) {
			return Target{}, nil
		}
		return Target{}, about(x.Column, &Error{Kind: ErrExists, Msg: "Index " + x.Name + " is a duplicate of existing index " + same.Name})
	}
	if len(t.Indexes) >= MaxIndexes {
		return Target{}, invalid("Table '%s' has %d indexes already, which is the limit", t.FullName(), MaxIndexes)
	}
	e.next.Highest++
	x.Storage, x.Sorted = e.next.Highest, e.ch.More.Sorted && x.CanSort(t)
	e.own(k).put(t.withIndexes(e.next.Epoch, append(slices.Clone(t.Indexes), x)))
	return Target{"UPDATED", "TABLE", k.Name, t.Name, ""}, nil
}

// settle finds the column and holds it to what can be indexed. A collection's own values are what its name alone stands for.
func (x *Index) settle(t *Table) error {
	if err := t.Supports(FeatureLocalIndex); err != nil {
		return about(x.Column, err)
	}
	c, ok := t.Column(x.Column)
	if !ok {
		return about(x.Column, dberr.With(dberr.UndefinedColumn,
			invalid("Undefined column name %s in table %s; it has %s", x.Column, t.FullName(), t.columnNames())))
	}
	if err := t.checkSeriesIndex(c); err != nil {
		return err
	}
	if x.Target == IndexValue && c.Type.IsCollection() {
		x.Target = IndexValues
	}
	refuse := func(format string, args ...any) error { return about(x.Column, invalid(format, args...)) }
	switch {
	case x.Target == IndexFull && (!c.Type.IsCollection() || c.Type.IsMultiCell()):
		return refuse("full() indexes can only be created on frozen collections")
	case !c.Type.IsCollection() && x.Target != IndexValue:
		return refuse("Cannot create %s() index on %s. Non-collection columns only support simple indexes", x.Target, x.Column)
	case c.Type.IsCollection() && !c.Type.IsMultiCell() && x.Target != IndexFull:
		return refuse("Cannot create %s() index on frozen column %s. Frozen collections are immutable and must be fully indexed by using the 'full(%s)' modifier",
			x.Target, x.Column, x.Column)
	case (x.Target == IndexKeys || x.Target == IndexEntries) && c.Type.Kind != types.Map:
		return refuse("Cannot create index on %s of column %s with non-map type", x.Target, x.Column)
	case c.Type.Kind == types.UDT && c.Type.IsMultiCell():
		return refuse("Cannot create index on non-frozen UDT column %s", x.Column)
	case c.Type.Kind == types.JSON:
		return refuse("Secondary indexes are not supported on json columns; copy the member that you search to a column of its own")
	case containsKind(c.Type, types.Duration):
		return refuse("Secondary indexes are not supported on %s", Unordered(c.Type))
	case x.Class() == ClassSAI && c.Type.Kind == types.Vector:
		if c.Type.Elems[0].Kind != types.Float {
			return refuse("SAI ANN indexes are only allowed on vector columns with float elements")
		}
		if x.Analyses() {
			return refuse("CQL type %s cannot be analyzed.", c.Type)
		}
	case x.Class() == ClassSAI && x.Options["similarity_function"] != "":
		return refuse("CQL type %s cannot have vector options", c.Type)
	case x.Class() == ClassSAI && len(x.Options) > 0 && (c.Kind == PartitionKey || c.Kind == Clustering):
		return refuse("Analysis options are not supported on primary key columns, but found %s", mapLiteral(x.Options))
	case x.HasWords() && c.Type.Kind != types.Ascii && c.Type.Kind != types.Varchar:
		return about(x.Column, badOption("StandardAnalyzer does not support type %s", c.Type))
	case (x.Analyses() || x.Class() == ClassSAI && len(x.Options) > 0) && c.Type.Kind != types.Ascii && c.Type.Kind != types.Varchar:
		return refuse("CQL type %s cannot be analyzed.", c.Type)
	case c.Kind == PartitionKey && len(t.PartitionKey) == 1:
		return refuse("Cannot create secondary index on the only partition key column %s", x.Column)
	}
	return nil
}

// duplicateIn finds an index that answers the same queries in the same way.
func (x *Index) duplicateIn(t *Table) *Index {
	i := slices.IndexFunc(t.Indexes, func(o *Index) bool {
		return o.Unique == nil && o.Shape == nil && x.Shape == nil && o.Column == x.Column && o.Target == x.Target &&
			o.Class() == x.Class() && (x.Class() == ClassSAI || maps.Equal(o.Options, x.Options))
	})
	if i < 0 {
		return nil
	}
	return t.Indexes[i]
}

// freeName gives the name, or the first of name_1, name_2 … that no index of the keyspace has.
func (k *Keyspace) freeName(name string) string {
	free := name
	for i := 1; ; i++ {
		if _, taken := k.Index(free); taken == nil {
			return free
		}
		free = name + "_" + strconv.Itoa(i)
	}
}

func (e *edit) dropIndex() (Target, error) {
	var t *Table
	var x *Index
	k, ok := e.next.Keyspaces[e.ch.Keyspace]
	if ok {
		t, x = k.Index(e.ch.Name)
	}
	if x == nil {
		if e.ch.IfExists {
			return Target{}, nil
		}
		return Target{}, dberr.With(dberr.UndefinedObject, missing("Index '%s' doesn't exist", e.next.NameOf(e.ch.Keyspace, e.ch.Name)))
	}
	rest := slices.DeleteFunc(slices.Clone(t.Indexes), func(o *Index) bool { return o == x })
	e.own(k).put(t.withIndexes(e.next.Epoch, rest))
	return Target{"UPDATED", "TABLE", k.Name, t.Name, ""}, nil
}

// truncated gives the indexes of a table that is emptied: their entries go with its rows.
func (e *edit) truncated(list []*Index) []*Index {
	fresh := make([]*Index, len(list))
	for i, x := range list {
		n := *x
		e.next.Highest++
		n.Storage, n.Building = e.next.Highest, false
		fresh[i] = &n
		if x.Unique != nil {
			e.next.Highest++
			fresh[i] = n.withUnique(func(u *Unique) { *u = Unique{Columns: u.Columns, Claims: e.next.Highest} })
		}
	}
	return fresh
}
