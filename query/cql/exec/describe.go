package exec

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// partitioner is what drivers know our hash by.
const partitioner = "org.apache.cassandra.dht.Murmur3Partitioner"

// description gathers the rows of a DESCRIBE.
type description struct {
	d       *plan.Describe
	rows    []byte
	count   int
	catalog *schema.Catalog
	create  bool // with the create_statement column
}

func (r *request) describe(d *plan.Describe) (*Result, error) {
	out := &description{d: d, catalog: r.x.Catalog(), create: len(r.plan.Columns) == 4}
	if err := out.run(r); err != nil {
		return nil, err
	}
	return &Result{Kind: ResultRows, Columns: r.plan.Columns, Rows: out.rows, RowCount: out.count}, nil
}

func (o *description) run(r *request) error {
	all := maps.Clone(r.x.system)
	maps.Copy(all, r.x.Catalog().Keyspaces)
	n := o.d.Name
	switch o.d.What {
	case "CLUSTER":
		return o.cluster(r)
	case "KEYSPACES":
		for _, ks := range sorted(all) {
			o.row(ks, "keyspace", ks, "")
		}
	case "TABLES", "TYPES", "FUNCTIONS", "AGGREGATES":
		o.list(all)
	case "SCHEMA":
		for _, ks := range sorted(all) {
			if o.d.Full || !schema.IsSystem(ks) {
				o.keyspace(all[ks], false)
			}
		}
	case "KEYSPACE":
		name := n.Name
		if name == "" {
			name = o.d.Keyspace
		}
		if name == "" {
			return invalid("No keyspace specified and no current keyspace")
		}
		ks, ok := all[name]
		if !ok {
			return plan.At(n, "'%s' not found in keyspaces", name)
		}
		o.keyspace(ks, o.d.Only)
	default:
		return o.named(all)
	}
	return nil
}

func invalid(format string, args ...any) error { return wire.Errorf(wire.CodeInvalid, format, args...) }

// sorted gives names as Cassandra lists them: without regard to case.
func sorted[V any](m map[string]V) []string { return sortedNames(slices.Collect(maps.Keys(m))) }

func sortedNames(names []string) []string {
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(strings.Compare(strings.ToLower(a), strings.ToLower(b)), strings.Compare(a, b))
	})
	return names
}

// row adds one row. Names are quoted where CQL needs it.
func (o *description) row(keyspace, kind, name, create string) {
	if kind != "function" && kind != "aggregate" { // these have signatures
		name = types.QuoteName(name)
	}
	for _, text := range []string{types.QuoteName(keyspace), kind, name} {
		o.rows = types.AppendElement(o.rows, []byte(text))
	}
	if o.create {
		o.rows = types.AppendElement(o.rows, []byte(create))
	}
	o.count++
}

// list names all tables or types: of the session's keyspace when there is one.
func (o *description) list(all map[string]*schema.Keyspace) {
	for _, name := range sorted(all) {
		if o.d.Keyspace != "" && o.d.Keyspace != name {
			continue
		}
		switch o.d.What {
		case "TABLES":
			for _, t := range sortedNames(all[name].Tables.Names()) {
				o.row(name, "table", t, "")
			}
		case "FUNCTIONS", "AGGREGATES":
			o.functions(all[name], strings.ToLower(strings.TrimSuffix(o.d.What, "S")), "")
		case "TYPES":
			for _, t := range sorted(all[name].Types) {
				o.row(name, "type", t, "")
			}
		}
	}
}

// keyspace describes a keyspace and, unless only is set, all in it.
func (o *description) keyspace(ks *schema.Keyspace, only bool) {
	create := ks.Create()
	if isVirtual(ks) {
		create = fmt.Sprintf("/*\nWarning: Keyspace %s is a virtual keyspace and cannot be recreated with CQL.\nStructure, for reference:\nVIRTUAL KEYSPACE %s;\n*/", ks.Name, ks.Name)
	}
	o.row(ks.Name, "keyspace", ks.Name, create)
	if only {
		return
	}
	for _, t := range ks.TypesInOrder() {
		o.row(ks.Name, "type", t, ks.CreateType(t))
	}
	for _, name := range sorted(ks.Enums) {
		o.row(ks.Name, "type", name, ks.CreateEnum(name))
	}
	o.functions(ks, "function", "")
	o.functions(ks, "aggregate", "")
	tables := sortedNames(ks.Tables.Names())
	for _, sequences := range []bool{true, false} { // defaults and constraints may name them
		for _, name := range tables {
			if t := ks.Tables.Get(name); t.Options.IsSequence() == sequences {
				o.table(t)
			}
		}
	}
	for _, name := range tables {
		o.foreignKeys(ks.Tables.Get(name))
	}
	seen := map[string]bool{}
	for _, name := range sorted(ks.SQLViews) {
		o.sqlView(ks, name, seen)
	}
	for _, p := range ks.DeclaredProperties() {
		o.row(ks.Name, "property", ks.Name, plan.PropertyStatement(ks, p))
	}
}

// viewNames finds what may be the name of a view in a query.
var viewNames = regexp.MustCompile(`"(?:[^"]|"")+"|'[^']*'|--.*|(?s:/\*.*?\*/)|[\w$\pL\pM]+`)

// sqlView describes a view once, behind those that its text names.
func (o *description) sqlView(ks *schema.Keyspace, name string, seen map[string]bool) {
	if seen[name] || ks.SQLViews[name] == "" {
		return
	}
	seen[name] = true
	for _, word := range viewNames.FindAllString(ks.SQLViews[name], -1) {
		if word[0] == '"' {
			word = strings.ReplaceAll(word[1:len(word)-1], `""`, `"`)
		}
		o.sqlView(ks, word, seen)
		o.sqlView(ks, strings.ToLower(word), seen)
	}
	o.row(ks.Name, "view", name, ks.CreateSQLView(name, o.catalog.IsFrom06(ks.Name)))
}

// table describes a table and its indexes.
func (o *description) table(t *schema.Table) {
	o.row(t.Keyspace, "table", t.Name, t.Create(o.d.Internals))
	for _, statement := range t.AddConstraints() {
		o.row(t.Keyspace, "constraint", t.Name, statement)
	}
	for _, x := range plan.CreationOrder(t) {
		o.row(t.Keyspace, "index", x.Name, x.Create(t))
	}
	for _, v := range t.NamedViews() {
		o.view(v.Of(t))
	}
}

// foreignKeys describes those of a table. They come after all tables that they may refer to.
func (o *description) foreignKeys(t *schema.Table) {
	for _, l := range o.catalog.LinksOf(t) {
		o.row(t.Keyspace, "constraint", l.Name, l.Add())
	}
}

func (o *description) view(v *schema.Table) {
	o.row(v.Keyspace, "materialized_view", v.Name, v.Create(o.d.Internals))
}

// functions describes the functions or the aggregates of a name; "": all.
func (o *description) functions(ks *schema.Keyspace, kind, name string) {
	for _, f := range ks.Functions {
		if strings.EqualFold(f.Kind(), kind) && (name == "" || f.Name == name) {
			o.row(ks.Name, kind, f.Signature(), f.Create(ks))
		}
	}
}

func isVirtual(ks *schema.Keyspace) bool {
	for t := range ks.Tables.All() {
		return t.Virtual
	}
	return schema.IsSystem(ks.Name)
}

// named describes one table or type, or what a bare name means: a keyspace, table or type.
func (o *description) named(all map[string]*schema.Keyspace) error {
	n := o.d.Name
	name, kind := n.Keyspace, strings.ToLower(o.d.What)
	if name == "" {
		if ks, ok := all[n.Name]; ok && kind == "" {
			o.keyspace(ks, false)
			return nil
		}
		name = o.d.Keyspace
	}
	if name == "" {
		if kind == "" {
			return plan.At(n, "'%s' not found in keyspaces", n.Name)
		}
		return invalid("No keyspace specified and no current keyspace")
	}
	ks, ok := all[name]
	if !ok {
		return plan.At(n, "'%s' not found in keyspaces", name)
	}
	if t := ks.Tables.Get(n.Name); t != nil && (kind == "table" || kind == "") {
		o.table(t)
		o.foreignKeys(t)
		return nil
	}
	if t, x := ks.Index(n.Name); x != nil && (kind == "index" || kind == "") {
		o.row(name, "index", x.Name, x.Create(t))
		return nil
	}
	if create := ks.CreateType(n.Name); create != "" && (kind == "type" || kind == "") {
		o.row(name, "type", n.Name, create)
		return nil
	}
	if v := ks.View(n.Name); v != nil && (kind == "materialized view" || kind == "") {
		o.view(v)
	}
	if ks.SQLViews[n.Name] != "" && kind == "" {
		o.row(name, "view", n.Name, ks.CreateSQLView(n.Name, o.catalog.IsFrom06(ks.Name)))
	}
	if o.functions(ks, kind, n.Name); o.count > 0 {
		return nil
	}
	name = ks.FullName()
	switch kind {
	case "table":
		return plan.At(n, "Table '%s' not found in keyspace '%s'", n.Name, name)
	case "type":
		return plan.At(n, "User defined type '%s' not found in '%s'", n.Name, name)
	case "index":
		return plan.At(n, "Table for existing index '%s' not found in '%s'", n.Name, name)
	case "":
		return plan.At(n, "'%s' not found in keyspace '%s'", n.Name, name)
	}
	return plan.At(n, "%s '%s' not found in keyspace '%s'", o.d.What, n.Name, name)
}

func (o *description) cluster(r *request) error {
	t := r.x.cluster.Topology()
	for _, text := range []string{t.ClusterName, partitioner, "org.apache.cassandra.locator.GossipingPropertyFileSnitch"} {
		o.rows = types.AppendElement(o.rows, []byte(text))
	}
	o.count = 1
	ks, ok := r.x.Catalog().Keyspace(o.d.Keyspace)
	if len(r.plan.Columns) < 4 {
		return nil
	}
	if !ok {
		return dberr.With(dberr.UndefinedKeyspace, invalid("Keyspace '%s' does not exist", o.d.Keyspace))
	}
	o.rows = types.AppendElement(o.rows, ownership(r.plan.Columns[3].Type, t, ks))
	return nil
}

// ownership maps each range's end token to the addresses of its replicas, as a value of map<text, list<text>>.
func ownership(mapType *types.Type, t systables.Topology, ks *schema.Keyspace) []byte {
	var pairs []byte
	ranges := t.Ring.Place(ks.Replication).Ranges()
	for _, rr := range ranges {
		var list []byte
		for _, n := range rr.Replicas.Old {
			list = types.AppendElement(list, []byte(n.Address))
		}
		pairs = types.AppendElement(pairs, []byte(strconv.FormatInt(int64(rr.Range.End), 10)))
		pairs = types.AppendElement(pairs, append(types.AppendCount(nil, len(rr.Replicas.Old)), list...))
	}
	return mapType.Canonical(append(types.AppendCount(nil, len(ranges)), pairs...))
}
