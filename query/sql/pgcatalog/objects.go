package pgcatalog

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// OIDs that PostgreSQL fixes.
const (
	pgCatalogOID, informationSchemaOID = 11, 13200
	heapOID, btreeOID                  = 2, 403
	defaultCollationOID                = 100
	tablespaceOID                      = 1663
	databaseOID                        = 5
	// ownerOID is a role of PostgreSQL's that nobody can log in as. It owns everything, because nodedb has no owners.
	ownerOID, ownerName = 6171, "pg_database_owner"
	firstOID            = 16384 // of users' objects
)

// objects are all that has an OID in one version of the schema. Immutable, but for relation.columns.
type objects struct {
	of          *schema.Catalog
	namespaces  []*namespace
	relations   []*relation
	constraints []*constraint
	functions   []*function
	roleOIDs    map[string]int64
	byOID       map[int64]any
	byName      map[[2]string]*relation

	tablespaceOIDs map[string]int64 // of those that have tables
}

type namespace struct {
	oid      int64
	name     string
	keyspace *schema.Keyspace // nil for the catalog's own
}

// relation is a row of pg_class.
type relation struct {
	oid    int64
	name   string
	in     *namespace
	kind   string        // r: table, v: view, m: materialized view, i: index
	table  *schema.Table // nil for a SQL view and for the catalog's own
	system *Table

	indexes     []*relation
	constraints []*constraint
	defaults    map[*schema.Column]int64 // OIDs

	// Of an index.
	on    *relation
	index *schema.Index // nil for the primary key
	key   []*schema.Column

	columns [2]atomic.Pointer[[]attribute] // with lists as json, and as arrays: see reader.attributes
}

type constraint struct {
	oid     int64
	name    string
	on      *relation
	index   *relation // of a primary key
	check   string    // otherwise
	columns []*schema.Column
}

type function struct {
	*schema.Function
	oid int64
	in  *namespace
}

type role string

type tablespace string

// tablespace returns the tablespace that has all of a table, or "".
func (r *relation) tablespace() string {
	if r.kind != "r" || r.table == nil {
		return ""
	}
	name, after := r.table.Tablespace()
	return choose(after == 0, name, "")
}

// latest caches the objects of the last schema that was asked for.
var latest atomic.Pointer[objects]

func objectsOf(c *schema.Catalog) *objects {
	if o := latest.Load(); o != nil && o.of == c {
		return o
	}
	o := &objects{of: c, byOID: map[int64]any{}, byName: map[[2]string]*relation{}, roleOIDs: map[string]int64{}}
	o.addSystem()
	var tables []*relation
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		tables = append(tables, o.addKeyspace(c.Keyspaces[name])...)
	}
	// Older tables come first, so that a new table never takes the OID of an existing one.
	slices.SortFunc(tables, func(a, b *relation) int { return cmp.Compare(a.table.Storage, b.table.Storage) })
	for _, t := range tables {
		t.oid = o.assign(t, "table", string(t.table.ID[:]))
	}
	for _, t := range tables {
		o.addParts(t)
	}
	for _, name := range c.Roles.Names() {
		o.roleOIDs[name] = o.assign(role(name), "role", name)
	}
	o.tablespaceOIDs = map[string]int64{}
	for _, t := range tables {
		if name := t.tablespace(); name != "" && o.tablespaceOIDs[name] == 0 {
			o.tablespaceOIDs[name] = o.assign(tablespace(name), "tablespace", name)
		}
	}
	latest.Store(o)
	return o
}

// assign gives an object the hash of its identity as its OID, or the next free number if that is taken. OIDs stay
// below 2^31, because some drivers read them as signed integers.
func (o *objects) assign(object any, identity ...string) int64 {
	for n := xxhash.Sum64String(strings.Join(identity, "\x00")); ; n++ {
		if oid := firstOID + int64(n%(math.MaxInt32-firstOID)); o.byOID[oid] == nil {
			o.byOID[oid] = object
			return oid
		}
	}
}

func (o *objects) addSystem() {
	o.namespaces = []*namespace{{oid: pgCatalogOID, name: PGCatalog}, {oid: informationSchemaOID, name: InformationSchema}}
	for _, n := range o.namespaces {
		o.byOID[n.oid] = n
		for _, t := range Tables() {
			if t.Schema == n.name {
				o.byOID[t.oid] = o.add(&relation{oid: t.oid, name: t.Name, in: n, kind: t.kind, system: t})
			}
		}
	}
}

// add lists a relation. An index may have the name of a table, which then wins.
func (o *objects) add(r *relation) *relation {
	o.relations = append(o.relations, r)
	if name := [2]string{r.in.name, r.name}; r.kind != "i" || o.byName[name] == nil {
		o.byName[name] = r
	}
	return r
}

// addKeyspace returns the tables and materialized views, which have no OIDs yet.
func (o *objects) addKeyspace(k *schema.Keyspace) (tables []*relation) {
	n := &namespace{name: k.Name, keyspace: k}
	n.oid = o.assign(n, "keyspace", k.Name)
	o.namespaces = append(o.namespaces, n)
	for _, name := range k.Tables.Names() {
		if name == plan.SequencesTable { // tools would take it for one of the application's
			continue
		}
		tables = append(tables, o.add(&relation{name: name, in: n, kind: "r", table: k.Tables.Get(name)}))
	}
	for _, t := range k.Views() {
		tables = append(tables, o.add(&relation{name: t.Name, in: n, kind: "m", table: t}))
	}
	for _, name := range slices.Sorted(maps.Keys(k.SQLViews)) {
		view := o.add(&relation{name: name, in: n, kind: "v"})
		view.oid = o.assign(view, "view", k.Name, name)
	}
	for _, f := range k.Functions {
		own := &function{Function: f, in: n}
		own.oid = o.assign(own, "function", k.Name, f.Signature())
		o.functions = append(o.functions, own)
	}
	return tables
}

// addParts adds a table's indexes, constraints and defaults.
func (o *objects) addParts(r *relation) {
	t, id := r.table, string(r.table.ID[:])
	addIndex := func(kind, name string, index *schema.Index, key ...*schema.Column) *relation {
		x := o.add(&relation{name: name, in: r.in, kind: "i", on: r, index: index, key: key})
		x.oid, r.indexes = o.assign(x, kind, id, name), append(r.indexes, x)
		return x
	}
	addConstraint := func(c *constraint) {
		c.on, c.oid = r, o.assign(c, "constraint", id, c.name)
		o.constraints, r.constraints = append(o.constraints, c), append(r.constraints, c)
	}
	if r.kind == "m" {
		return
	}
	if t.HiddenKey() == nil {
		key := addIndex("key", t.Name+"_pkey", nil, slices.Concat(t.PartitionKey, t.Clustering)...)
		addConstraint(&constraint{name: key.name, index: key, columns: key.key})
	}
	for _, x := range t.Indexes {
		if t.IsKeyIndex(x) {
			continue
		}
		if x.Unique != nil {
			index := addIndex("index", x.Name, x, uniqueColumns(t, x)...)
			if x.IsConstraint() {
				addConstraint(&constraint{name: x.Name, index: index, columns: index.key})
			}
		} else if c, ok := t.Column(x.Column); ok {
			addIndex("index", x.Name, x, c)
		}
	}
	for _, check := range checksOf(t) {
		addConstraint(check)
	}
	for _, c := range t.Declared() {
		if c.Default != "" {
			if r.defaults == nil {
				r.defaults = map[*schema.Column]int64{}
			}
			r.defaults[c] = o.assign(c, "default", id, c.Name)
		}
	}
}

func uniqueColumns(t *schema.Table, x *schema.Index) (list []*schema.Column) {
	for _, name := range x.Unique.Columns {
		c, _ := t.Column(name)
		list = append(list, c)
	}
	return list
}

// isUnique reports whether an index is the primary key or a unique index.
func (r *relation) isUnique() bool { return r.index == nil || r.index.Unique != nil }

// numbers returns the attnum of some of a table's columns.
func (r *relation) numbers(columns []*schema.Column) (list []int64) {
	for _, c := range columns {
		list = append(list, int64(1+slices.Index(r.table.Declared(), c)))
	}
	return list
}

// Attribute returns a column's attrelid and attnum, by which a client finds the column of a result in pg_attribute.
// Both are 0 for a hidden key and for a system table, which the catalog does not list.
func Attribute(c *schema.Catalog, t *schema.Table, column *schema.Column) (table uint32, number uint16) {
	rel, i := objectsOf(c).byName[[2]string{t.Keyspace, t.Name}], slices.Index(t.Declared(), column)
	if rel == nil || rel.table != t || i < 0 || i >= math.MaxInt16 {
		return 0, 0
	}
	return uint32(rel.oid), uint16(i + 1)
}

func (f *function) specificName() string { return f.Name + "_" + strconv.FormatInt(f.oid, 10) }
