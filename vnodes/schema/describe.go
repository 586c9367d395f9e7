package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Create is the CREATE KEYSPACE statement, as DESCRIBE prints it.
func (k *Keyspace) Create() string {
	var b strings.Builder
	fmt.Fprintf(&b, "CREATE KEYSPACE %s WITH replication = {'class': %s", types.QuoteName(k.Name), types.QuoteString(k.Class))
	for _, o := range slices.Sorted(maps.Keys(k.Options)) {
		fmt.Fprintf(&b, ", %s: %s", types.QuoteString(o), types.QuoteString(k.Options[o]))
	}
	fmt.Fprintf(&b, "}  AND durable_writes = %t", k.DurableWrites)
	if k.Automatic() {
		b.WriteString(AutoReplicationClause)
	}
	if k.SQL {
		b.WriteString(" AND " + SQLSchemaOption + " = true")
	}
	if k.Place != (Place{}) {
		b.WriteString(" AND " + DatabaseOption + " = " + mapLiteral(map[string]string{"name": k.Place.Database, "schema": k.Place.Schema}))
	}
	if k.Recovery != nil {
		b.WriteString(" AND " + RecoveryOption + " = true")
	}
	b.WriteString(";")
	return b.String()
}

// CreateType is the CREATE TYPE statement of one of its user types, as DESCRIBE prints it; empty when there is none.
func (k *Keyspace) CreateType(name string) string {
	t, ok := k.Types[name]
	if !ok {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "CREATE TYPE %s.%s (\n", types.QuoteName(k.Name), types.QuoteName(name))
	for i, f := range t.Fields {
		end := ",\n"
		if i == len(t.Fields)-1 {
			end = "\n"
		}
		fmt.Fprintf(&b, "    %s %s%s", types.QuoteName(f), t.Elems[i], end)
	}
	b.WriteString(");")
	return b.String()
}

// TypesInOrder gives the user types' names so that each stands after those it uses.
func (k *Keyspace) TypesInOrder() []string {
	var order []string
	done := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		if done[name] {
			return
		}
		done[name] = true
		for _, other := range slices.Sorted(maps.Keys(k.Types)) {
			if other != name && references(k.Types[name], other) {
				visit(other)
			}
		}
		order = append(order, name)
	}
	for _, name := range slices.Sorted(maps.Keys(k.Types)) {
		visit(name)
	}
	return order
}

// printed are the table options in the order in which Cassandra prints them: by name, but memtable, which follows compression.
var printed = slices.SortedFunc(maps.Keys(options), func(a, b string) int {
	place := func(name string) string {
		if name == "memtable" {
			return "compression, memtable"
		}
		return name
	}
	return strings.Compare(place(a), place(b))
})

// Create is the CREATE TABLE statement, as DESCRIBE prints it; with internals it names the table's id too. A virtual
// table's is a comment.
func (t *Table) Create(internals bool) string {
	return (&tableText{Table: t}).statement(internals, t.UsesSQL())
}

// CreateInOrder is Create with the columns in their declared order. Create lists those of a plain CQL table as
// Cassandra does. It also has the missing values, which a table needs only to take the stored rows of this one.
func (t *Table) CreateInOrder() string {
	return (&tableText{Table: t, withMissing: true}).statement(false, t.hasDeclared())
}

// tableText writes the statement that creates a table or a view.
type tableText struct {
	*Table
	b           strings.Builder
	withMissing bool
}

func (t *tableText) statement(internals, inOrder bool) string {
	if t.View != nil {
		t.view()
		return t.options(internals)
	}
	if internals && len(t.Dropped) > 0 {
		return t.withDropped()
	}
	if t.Virtual {
		t.b.WriteString("/*\nWarning: Table " + t.Keyspace + "." + t.Name + " is a virtual table and cannot be recreated with CQL.\nStructure, for reference:\nVIRTUAL TABLE ")
	} else {
		t.b.WriteString("CREATE TABLE ")
	}
	fmt.Fprintf(&t.b, "%s.%s (\n", types.QuoteName(t.Keyspace), types.QuoteName(t.Name))
	t.columns(nil, inOrder)
	if t.Virtual {
		fmt.Fprintf(&t.b, ") WITH %scomment = %s;\n*/", t.order(), types.QuoteString(t.Options.Comment))
		return t.b.String()
	}
	t.b.WriteString(")")
	return t.options(internals)
}

// options ends the statement of a table or a view.
func (t *tableText) options(internals bool) string {
	t.b.WriteString(" WITH ")
	if t.Compact {
		t.b.WriteString("COMPACT STORAGE\n    AND ")
	}
	if internals {
		fmt.Fprintf(&t.b, "ID = %x-%x-%x-%x-%x\n    AND ", t.ID[:4], t.ID[4:6], t.ID[6:8], t.ID[8:10], t.ID[10:])
	}
	t.b.WriteString(t.order())
	first := true
	for _, name := range printed {
		if name == "memory" && !t.Options.Memory || (name == optionReplicated || name == optionBlocks) && t.Options.Extra[name] == "" {
			continue // ours, and not known to a peer that may read this
		}
		if (slices.Contains(optionsOfVersion13, name) || name == OptionHistory || name == OptionOrdered) && t.Options.Extra[name] == "" {
			continue
		}
		if (name == OptionTablespace || name == optionTablespaceAfter || slices.Contains(bucketOptions, name)) && t.Options.Extra[name] == "" {
			continue
		}
		if name == OptionDynamoDB && !t.Options.HasItems() || name == OptionSequence && !t.Options.IsSequence() {
			continue
		}
		if name == "default_time_to_live" && t.View != nil {
			continue
		}
		if !first {
			t.b.WriteString("\n    AND ")
		}
		first = false
		fmt.Fprintf(&t.b, "%s = %s", name, t.Options.literal(name))
	}
	t.b.WriteString(";")
	return t.b.String()
}

// columns writes the columns and the key. dropped, if any, are the definitions of the columns in t.Dropped.
func (t *tableText) columns(dropped []string, inOrder bool) {
	// Without a clustering key and with one partition key column the key is told in its line.
	single := len(t.PartitionKey) == 1 && len(t.Clustering) == 0
	var list []string
	columns := slices.Concat(t.PartitionKey, t.Clustering, singleFirst(t.Statics), singleFirst(t.Regulars))
	if inOrder {
		columns = t.inOrder()
	}
	if t.IsLog() {
		columns = t.Declared()
	}
	for _, c := range columns {
		if definition := t.definition(c, single && c.Kind == PartitionKey); !slices.Contains(dropped, definition) {
			list = append(list, definition)
		}
	}
	t.b.WriteString("    " + strings.Join(append(list, dropped...), ",\n    "))
	if single || t.IsLog() {
		t.b.WriteString("\n")
		return
	}
	t.b.WriteString(",\n")
	t.key()
}

// definition is the column as CREATE TABLE and ALTER TABLE … ADD declare it.
func (t *tableText) definition(c *Column, primaryKey bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", types.QuoteName(c.Name), c.Type)
	if c.Kind == Static {
		b.WriteString(" static")
	}
	c.createDeclaration(&b)
	if t.withMissing {
		b.WriteString(c.Missing.clause())
	}
	c.createMask(&b)
	if primaryKey {
		b.WriteString(" PRIMARY KEY")
	}
	c.createChecks(&b)
	return b.String()
}

func (t *tableText) key() {
	partition := names(t.PartitionKey)
	if len(t.PartitionKey) > 1 {
		partition = "(" + partition + ")"
	}
	if len(t.Clustering) > 0 {
		partition += ", " + names(t.Clustering)
	}
	fmt.Fprintf(&t.b, "    PRIMARY KEY (%s)\n", partition)
}

// singleFirst puts columns of one cell before those of many (collections and user types that aren't frozen), as Cassandra keeps them.
func singleFirst(columns []*Column) []*Column {
	out := slices.Clone(columns)
	rank := func(c *Column) int {
		if c.Type.IsMultiCell() {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(out, func(a, b *Column) int { return rank(a) - rank(b) })
	return out
}

func names(columns []*Column) string {
	var list []string
	for _, c := range columns {
		list = append(list, types.QuoteName(c.Name))
	}
	return strings.Join(list, ", ")
}

func (t *tableText) order() string {
	if len(t.Clustering) == 0 || t.IsLog() {
		return ""
	}
	var list []string
	for _, c := range t.Clustering {
		order := " ASC"
		if c.Desc {
			order = " DESC"
		}
		list = append(list, types.QuoteName(c.Name)+order)
	}
	return "CLUSTERING ORDER BY (" + strings.Join(list, ", ") + ")\n    AND "
}

// withDropped is Create with internals: a CREATE TABLE that has the dropped columns last, and the statements that drop
// them and add them again.
func (t *tableText) withDropped() string {
	var alter strings.Builder
	name := types.QuoteName(t.Keyspace) + "." + types.QuoteName(t.Name)
	var last []string
	for _, d := range t.Dropped {
		c, exists := t.Column(d.Name)
		if exists && c.Kind < Static {
			continue // a key column was renamed to it
		}
		if exists && t.UsesSQL() && c.HiddenUpTo == nil {
			continue // adding it again would change its place, and no cell depends on the record
		}
		fmt.Fprintf(&alter, "\nALTER TABLE %s DROP %s USING TIMESTAMP %d;", name, types.QuoteName(d.Name), d.Timestamp)
		if exists {
			last = append(last, t.definition(c, false))
			fmt.Fprintf(&alter, "\nALTER TABLE %s ADD %s;", name, t.definition(c, false))
			continue
		}
		definition := types.QuoteName(d.Name) + " " + d.Type
		if d.Kind == Static {
			definition += " static"
		}
		last = append(last, definition)
	}
	fmt.Fprintf(&t.b, "CREATE TABLE %s (\n", name)
	t.columns(last, t.UsesSQL())
	t.b.WriteString(")")
	return t.options(true) + alter.String()
}

// view writes what stands before a view's options in DESCRIBE.
func (t *tableText) view() {
	selected, keyspace := "*", types.QuoteName(t.Keyspace)
	if t.View.Columns != nil || len(t.Base.Statics) > 0 { // which came later, and * would be refused for
		selected = names(t.Columns)
	}
	fmt.Fprintf(&t.b, "CREATE MATERIALIZED VIEW %s.%s AS\n    SELECT %s\n    FROM %s.%s\n    WHERE %s\n", keyspace, types.QuoteName(t.Name), selected, keyspace, types.QuoteName(t.Base.Name), t.View.WhereText(t.Base))
	t.key()
}

// literal is an option's value as CQL.
func (o *TableOptions) literal(name string) string {
	def := options[name]
	switch {
	case def.isMap, (name == OptionCDC || name == OptionOrdered) && isMapText(o.Option(name)):
		return mapLiteral(o.Map(name))
	case name == OptionCDC: // a log has the map, and a stored true never had an effect
		return "false"
	case def.quoted:
		return types.QuoteString(o.Option(name))
	}
	return o.Option(name)
}

func mapLiteral(m map[string]string) string {
	var list []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		list = append(list, types.QuoteString(k)+": "+types.QuoteString(m[k]))
	}
	return "{" + strings.Join(list, ", ") + "}"
}
