package schema

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/trie"
	"github.com/nodedb/nodedb/vnodes/types"
)

const staticNeedsClustering = "Static columns are only useful (and thus allowed) if the table has at least one clustering column"

// tableBuilder is a table that a statement is creating or altering. No catalog has it yet, so it may still change. The
// methods that change a table or validate its definition are here, out of reach of code that holds a published Table.
type tableBuilder struct{ *Table }

func (e *edit) createTable() (Target, error) {
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	name := e.ch.Name
	if k.Tables.Get(name) != nil || k.View(name) != nil {
		return e.taken(k)
	}
	if err := k.checkName("Table", name); err != nil {
		return Target{}, err
	}
	others := e.next.summarize()
	if others.tables >= MaxTables {
		return Target{}, invalid("There are %d tables already, which is the limit", MaxTables)
	}
	t := tableBuilder{&Table{
		Keyspace: k.Name, Name: name, ID: e.ch.ID, Epoch: e.next.Epoch,
		Options: TableOptions{GCGraceSeconds: DefaultGCGrace}, Compact: e.ch.More.Compact,
	}}
	t.SQL, t.place = k.SQL, k.Place
	if err := t.Options.create(e.ch.Options, &t.ID); err != nil {
		return Target{}, err
	}
	if err := e.addColumns(k, t); err != nil {
		return Target{}, err
	}
	if err := e.createSeries(t); err != nil {
		return Target{}, err
	}
	if err := cmp.Or(t.checkTraits(), t.checkSeries(), t.checkCreated(), t.checkCompact(), t.checkHidden(), t.checkTablespace()); err != nil {
		return Target{}, err
	}
	if trie.Get(others.ids, t.ID) > 0 {
		return Target{}, invalid("A table with the id %x already exists", t.ID)
	}
	e.next.Highest++
	t.Storage = e.next.Highest
	t.giveIDs()
	t.Index()
	if err := cmp.Or(t.checkMissing(), e.createdTransactional(k, t)); err != nil {
		return Target{}, err
	}
	t.createOrdered()
	e.createKeyOrder(t)
	if err := cmp.Or(e.alterConstraints(k, t), e.alterLog(k, t), t.checkTraits(), e.alterItems(k, t), t.checkOrdered()); err != nil {
		return Target{}, err
	}
	e.own(k).put(t.Table)
	return Target{"CREATED", "TABLE", k.Name, name, ""}, nil
}

// addColumns puts a new table's columns into their lists.
func (e *edit) addColumns(k *Keyspace, t tableBuilder) error {
	seen := map[string]bool{}
	for i, d := range e.ch.Columns {
		if seen[d.Name] {
			return about(d.Name, dberr.With(dberr.DuplicateColumn,
				invalid("Duplicate column '%s' declaration for table '%s'", d.Name, t.Name)))
		}
		seen[d.Name] = true
		ct, err := e.columnType(k, d)
		if err != nil {
			return about("TYPE "+d.Name, err)
		}
		c := &Column{Name: d.Name, Kind: d.Kind, Position: -1, Type: ct, Rules: e.rulesOf(d.Name)}
		if e.ch.More.SQL != nil {
			if err := e.declare(c, i+1); err != nil {
				return err
			}
		}
		switch d.Kind {
		case PartitionKey, Clustering:
			c.Position, c.Desc = d.Position, d.Desc && d.Kind == Clustering
			if err := checkKeyColumn(c); err != nil {
				return err
			}
			if d.Kind == PartitionKey {
				t.PartitionKey = append(t.PartitionKey, c)
			} else {
				t.Clustering = append(t.Clustering, c)
			}
		case Static:
			t.Statics = append(t.Statics, c)
		case Regular:
			t.Regulars = append(t.Regulars, c)
		default:
			return about(d.Name, invalid("Column %s is of the unknown kind %d: upgrade nodedb on this node", d.Name, d.Kind))
		}
	}
	byPosition := func(a, b *Column) int { return a.Position - b.Position }
	slices.SortStableFunc(t.PartitionKey, byPosition)
	slices.SortStableFunc(t.Clustering, byPosition)
	return nil
}

func (e *edit) columnType(k *Keyspace, d ColumnDef) (*types.Type, error) {
	t, err := k.parse(d.Name, d.Type)
	if err != nil {
		return nil, err
	}
	if t.Kind == types.UDT && t.IsMultiCell() && slices.ContainsFunc(t.Elems, (*types.Type).IsMultiCell) {
		return nil, invalid("Non-frozen UDTs with nested non-frozen collections are not supported for column %s", d.Name)
	}
	return t, e.checkJSON(k, d.Name, t)
}

func checkKeyColumn(c *Column) error {
	switch {
	case c.Type.IsMultiCell() && c.Type.Kind == types.UDT:
		return about(c.Name, invalid("Invalid non-frozen user-defined type %s for PRIMARY KEY column '%s'", c.Type, c.Name))
	case c.Type.IsMultiCell():
		return about(c.Name, invalid("Invalid non-frozen collection type %s for PRIMARY KEY column '%s'", c.Type, c.Name))
	case c.Type.Kind == types.JSON:
		return about(c.Name, invalid("json type is not supported for PRIMARY KEY column '%s'", c.Name))
	case c.Type.Kind == types.Counter:
		return about(c.Name, invalid("counter type is not supported for PRIMARY KEY column '%s'", c.Name))
	case containsKind(c.Type, types.Duration):
		return about(c.Name, invalid("duration type is not supported for PRIMARY KEY column '%s'", c.Name))
	}
	return nil
}

func containsKind(t *types.Type, k types.Kind) bool {
	return t.Kind == k || slices.ContainsFunc(t.Elems, func(e *types.Type) bool { return containsKind(e, k) })
}

func (t tableBuilder) checkCreated() error {
	if len(t.PartitionKey) == 0 {
		return invalid("No PRIMARY KEY specified for table '%s' (exactly one required)", t.Name)
	}
	for _, list := range [][]*Column{t.PartitionKey, t.Clustering} {
		for i, c := range list {
			if c.Position != i {
				return invalid("Positions of the PRIMARY KEY columns of table '%s' are not 0, 1, 2 …", t.Name)
			}
		}
	}
	if len(t.Statics) > 0 && len(t.Clustering) == 0 {
		return about(t.Statics[0].Name, invalid(staticNeedsClustering))
	}
	return t.checkColumns()
}

// checkColumns is what has to hold of a table's columns after CREATE and after ADD.
func (t tableBuilder) checkColumns() error {
	n, counters := len(t.Statics)+len(t.Regulars), 0
	for _, c := range slices.Concat(t.Statics, t.Regulars) {
		if isCounter(c) {
			counters++
		}
	}
	if counters > 0 && counters < n {
		return invalid("Cannot mix counter and non counter columns in the same table")
	}
	if counters > 0 && len(t.Views) > 0 {
		return invalid("Materialized views are not supported on counter tables")
	}
	if counters > 0 && t.Options.DefaultTTL > 0 {
		return invalid("Cannot set default_time_to_live on a table with counters")
	}
	if n += len(t.PartitionKey) + len(t.Clustering); n > MaxColumns {
		return invalid("Table '%s' would have %d columns, more than %d", t.Name, n, MaxColumns)
	}
	return nil
}

// giveIDs numbers a new table's static and regular columns from 1, by name.
func (t tableBuilder) giveIDs() {
	list := slices.Concat(t.Statics, t.Regulars)
	slices.SortFunc(list, func(a, b *Column) int { return strings.Compare(a.Name, b.Name) })
	t.NextColumn = 1
	for _, c := range list {
		c.ID = t.NextColumn
		t.NextColumn++
	}
}

// rebuilt gives a copy of the table whose columns are copies too, each passed to change.
func (t *Table) rebuilt(epoch uint64, change func(*Column)) *Table {
	n := t.at(epoch)
	for _, list := range []*[]*Column{&n.PartitionKey, &n.Clustering, &n.Statics, &n.Regulars} {
		fresh := make([]*Column, len(*list))
		for i, c := range *list {
			copied := *c
			change(&copied)
			fresh[i] = &copied
		}
		*list = fresh
	}
	return n.Index()
}

// table finds the table that a change names; nil without an error is a no-op by IF EXISTS.
func (e *edit) table() (*Keyspace, *Table, error) {
	if t, ok := e.next.Table(e.ch.Keyspace, e.ch.Name); ok {
		return e.next.Keyspaces[e.ch.Keyspace], t, nil
	}
	if e.ch.IfExists || e.isDoneWithBucket(e.next.Keyspaces[e.ch.Keyspace]) {
		return nil, nil, nil
	}
	return nil, nil, dberr.With(dberr.UndefinedTable, missing("Table '%s' doesn't exist", e.next.NameOf(e.ch.Keyspace, e.ch.Name)))
}

func (e *edit) alterTable() (Target, error) {
	k, old, err := e.table()
	if old == nil {
		return Target{}, err
	}
	if e.ch.More.Log.isReport() {
		return e.reportLog(k, old), nil
	}
	t := tableBuilder{old.rebuilt(e.next.Epoch, func(*Column) {})}
	t.Options.Extra = maps.Clone(t.Options.Extra)
	t.endMissing(e.ch.sql().Stored)
	steps := []func(*Keyspace, tableBuilder) error{e.alterCompact, e.alterRules, e.add, e.drop, e.rename, e.alterOptions, e.alterDeclared, e.expire}
	for _, step := range append(steps, e.alterGlobal, e.alterTransactional, e.alterLog, e.alterItems, e.alterConstraints) {
		if err := step(k, t); err != nil {
			return Target{}, err
		}
		t.Index()
	}
	t.maskGenerated()
	if err := cmp.Or(t.checkTraits(), t.checkSeries(), t.checkTablespace(), t.checkOrdered(), t.checkMissing()); err != nil {
		return Target{}, err
	}
	if err := e.alterCompanion(k, old, t.Table); err != nil {
		return Target{}, err
	}
	if k = e.next.Keyspaces[k.Name]; e.ch.sql().RenameTo != "" {
		return e.renameTable(k, t.Table)
	}
	if !e.ch.sql().Touch && bytes.Equal(t.at(old.Epoch).append(nil, catalogVersion), old.append(nil, catalogVersion)) {
		return Target{}, nil // ADD IF NOT EXISTS of what is there, an option that has this value already …
	}
	e.own(k).put(t.Table)
	return Target{"UPDATED", "TABLE", k.Name, t.Name, ""}, nil
}

func (e *edit) add(k *Keyspace, t tableBuilder) error {
	for _, d := range e.ch.Columns {
		if _, ok := t.Column(d.Name); ok {
			if e.ch.IfColumn {
				continue
			}
			return about(d.Name, dberr.With(dberr.DuplicateColumn, invalid("Column with name '%s' already exists", d.Name)))
		}
		ct, err := e.columnType(k, d)
		if err != nil {
			return about("TYPE "+d.Name, err)
		}
		if t.NextColumn >= maxColumnID {
			return invalid("Table '%s' has had %d columns, which is the limit: create a new one", t.Name, maxColumnID)
		}
		c := &Column{Name: d.Name, ID: t.NextColumn, Kind: d.Kind, Position: -1, Type: ct, Rules: e.rulesOf(d.Name)}
		if err := e.declare(c, t.nextOrder()); err != nil {
			return err
		}
		if kept, err := t.readd(c); err != nil {
			return about(d.Name, err)
		} else if !kept {
			t.NextColumn++
		}
		switch {
		case d.Kind == Regular:
			t.Regulars = append(t.Regulars, c)
		case d.Kind != Static:
			return about(d.Name, invalid("Cannot add column '%s' to the PRIMARY KEY", d.Name))
		case len(t.Clustering) == 0:
			return about(d.Name, invalid(staticNeedsClustering))
		default:
			t.Statics = append(t.Statics, c)
		}
		t.Index()
	}
	return t.checkColumns()
}

// maxListed is how many columns an error lists.
const maxListed = 12

func (t *Table) columnNames() string {
	var list []string
	for i, c := range t.Columns {
		if i == maxListed {
			list = append(list, "…")
			break
		}
		list = append(list, c.Name)
	}
	return strings.Join(list, ", ")
}

func (e *edit) drop(_ *Keyspace, t tableBuilder) error {
	for _, name := range e.ch.Dropped {
		c, ok := t.Column(name)
		if !ok {
			if e.ch.IfColumn {
				continue
			}
			return about(name, dberr.With(dberr.UndefinedColumn,
				invalid("Column %s was not found in table '%s'; it has %s", name, t.FullName(), t.columnNames())))
		}
		if c.Kind == PartitionKey || c.Kind == Clustering {
			return about(name, invalid("Cannot drop PRIMARY KEY column %s", name))
		}
		if indexes := t.indexesOn(name); indexes != "" {
			return about(name, invalid("Cannot drop column %s because it has dependent secondary indexes (%s)", name, indexes))
		}
		if len(t.Views) > 0 {
			return about(name, invalid("Cannot drop column %s on base table %s with materialized views", name, t.Name))
		}
		t.recordDrop(c, e.ch.More.Drop)
		gone := func(o *Column) bool { return o == c }
		t.Statics, t.Regulars = slices.DeleteFunc(t.Statics, gone), slices.DeleteFunc(t.Regulars, gone)
		t.Index()
	}
	return nil
}

func (e *edit) rename(_ *Keyspace, t tableBuilder) error {
	for _, p := range e.ch.Renamed {
		c, ok := t.Column(p[0])
		if !ok {
			if e.ch.IfColumn {
				continue
			}
			return about(p[0], dberr.With(dberr.UndefinedColumn,
				invalid("Undefined column name %s in table %s; it has %s", p[0], t.FullName(), t.columnNames())))
		}
		if e.ch.sql().RenameAny {
			if err := t.prepareRename(c, p[1]); err != nil {
				return err
			}
		} else if c.Kind != PartitionKey && c.Kind != Clustering {
			return about(p[0], invalid("Cannot rename non PRIMARY KEY column %s", p[0]))
		}
		if _, ok := t.Column(p[1]); ok {
			return about(p[0], invalid("Cannot rename column %s to %s in table '%s'; another column with that name already exists", p[0], p[1], t.FullName()))
		}
		if indexes := t.indexesOn(p[0]); indexes != "" {
			return about(p[0], invalid("Can't rename column %s because it has dependent secondary indexes (%s)", p[0], indexes))
		}
		c.Name = p[1]
		t.eachView(func(v *View) { v.rename(p[0], p[1]) })
		t.Index()
	}
	return nil
}

func (e *edit) alterOptions(_ *Keyspace, t tableBuilder) error {
	if len(e.ch.Options) == 0 {
		return nil
	}
	if _, ok := e.ch.Options["id"]; ok {
		return about("WITH id", badOption("Cannot alter table id."))
	}
	memory, everywhere, series := t.Options.Memory, t.Options.Everywhere(), t.Options.Map(optionSeries)
	if err := t.Options.set(e.ch.Options, nil); err != nil {
		return err
	}
	if err := t.alterSeries(e.ch.Options, series); err != nil {
		return err
	}
	if t.Options.Everywhere() != everywhere {
		return about("WITH replicated", badOption("The replicated option can be set only in CREATE TABLE: "+
			"create a new table and fill it with INSERT INTO … SELECT"))
	}
	if t.Options.Memory != memory {
		return about("WITH memory", badOption("Cannot alter the memory option of table '%s': "+
			"create a new table", t.FullName()))
	}
	return t.checkColumns()
}

func (e *edit) dropTable() (Target, error) {
	k, t, err := e.table()
	if t == nil || k.outlivesDrop(t) {
		return Target{}, err
	}
	own := e.own(k)
	for _, dropped := range append([]*Table{t}, k.following(t, e.ch)...) {
		if views := dropped.NamedViews(); len(views) > 0 {
			return Target{}, invalid("Cannot drop a table when materialized views still depend on it (%s)", views[0].Name)
		}
		own.remove(dropped.Name)
	}
	return Target{"DROPPED", "TABLE", k.Name, t.Name, ""}, nil
}

// truncate gives the table and its indexes new storage ids: whatever still names the old ones is refused, and their data is
// deleted in the background.
func (e *edit) truncate() (Target, error) {
	k, t, err := e.table()
	if t == nil {
		return Target{}, err
	}
	own := e.own(k)
	for _, truncated := range append([]*Table{t}, k.following(t, e.ch)...) {
		own.put(e.emptied(truncated))
	}
	return Target{"UPDATED", "TABLE", k.Name, t.Name, ""}, nil
}

func (e *edit) emptied(t *Table) *Table {
	n := tableBuilder{t.at(e.next.Epoch)}
	e.next.Highest++
	n.Storage = e.next.Highest
	n.Indexes, n.MigratingSince, n.Provisional = e.truncated(t.Indexes), 0, false
	if n.KeyOrder != 0 {
		e.next.Highest++
		n.KeyOrder = e.next.Highest
	}
	n.Constraints.ForeignKeys = nil
	for _, f := range t.Constraints.ForeignKeys {
		n.Constraints.ForeignKeys = append(n.Constraints.ForeignKeys, e.withNewReferences(f))
	}
	n.forgetExpiry()
	n.Log = e.truncatedLog(n.Table)
	n.eachView(func(v *View) {
		e.next.Highest++
		v.Storage = e.next.Highest
	})
	return n.Table
}
