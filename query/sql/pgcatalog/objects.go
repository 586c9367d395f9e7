package pgcatalog

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// OIDs that PostgreSQL fixes.
const (
	pgCatalogOID, informationSchemaOID = 11, 13200
	heapOID, btreeOID                  = 2, 403
	defaultCollationOID, cCollationOID = 100, 950
	tablespaceOID                      = 1663
	publicOID                          = 2200
	databaseOID                        = 5
	// ownerOID is a role of PostgreSQL's that nobody can log in as. See reader.defaultOwner.
	ownerOID, ownerName = 6171, "pg_database_owner"
	firstOID            = 16384 // of users' objects
)

// objects are all that has an OID for one database, in one version of the schema. Immutable, but for relation.columns.
type objects struct {
	of           *schema.Catalog
	namespaces   []*namespace
	relations    []*relation
	constraints  []*constraint
	functions    []*function
	userTypes    []*userType // each is followed by its array type
	extensions   []*extension
	roleOIDs     map[string]int64
	byOID        map[int64]any
	byName       map[[2]string]*relation
	byKeyspace   map[string]*namespace
	byTable      map[*schema.Table]*relation
	sequenceOf   map[*schema.Column]*relation
	databaseOIDs map[string]int64 // of those that CREATE DATABASE has made

	tablespaceOIDs map[string]int64 // of those that have tables
}

type namespace struct {
	oid      int64
	name     string
	keyspace *schema.Keyspace // nil for the catalog's own
}

// relation is a row of pg_class.
type relation struct {
	oid      int64
	name     string
	in       *namespace
	kind     string        // r: table, v: view, m: materialized view, i: index, S: sequence
	table    *schema.Table // of a table or a materialized view, but for the catalog's own
	system   *Table
	sequence *sequence
	rule     int64 // of a SQL view: its OID in pg_rewrite
	rowType  int64 // its OID in pg_type, or 0

	indexes     []*relation
	constraints []*constraint
	defaults    map[*schema.Column]int64 // OIDs

	// Of an index.
	on    *relation
	index *schema.Index    // nil for the primary key
	key   []*schema.Column // nil for an expression
	shape schema.Shape

	columns [2]atomic.Pointer[[]attribute] // with lists as json, and as arrays: see reader.attributes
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
	name, after := r.table.Options.Tablespace()
	return choose(after == 0, name, "")
}

// version has the objects of one schema for each scope that was asked for.
type version struct {
	of     *schema.Catalog
	scopes sync.Map // of scope to *objects
}

// scope is a database, or "" for all keyspaces, and a keyspace of temporary tables, or "".
type scope struct{ database, temporary string }

// latest caches the last schema that was asked for.
var latest atomic.Pointer[version]

func objectsOf(c *schema.Catalog, session *settings.Session) *objects {
	in, v := scope{database: session.OwnDatabase()}, latest.Load()
	if session != nil && c.Keyspaces[session.Temporary] != nil {
		in.temporary = session.Temporary
	}
	if v == nil || v.of != c {
		v = &version{of: c}
		latest.Store(v)
	}
	o, ok := v.scopes.Load(in)
	if !ok {
		o, _ = v.scopes.LoadOrStore(in, newObjects(c, in))
	}
	return o.(*objects)
}

func newObjects(c *schema.Catalog, in scope) *objects {
	o := &objects{
		of: c, byOID: map[int64]any{}, byName: map[[2]string]*relation{}, byKeyspace: map[string]*namespace{},
		byTable: map[*schema.Table]*relation{}, sequenceOf: map[*schema.Column]*relation{}, roleOIDs: map[string]int64{},
		tablespaceOIDs: map[string]int64{}, databaseOIDs: map[string]int64{},
	}
	o.addSystem()
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		switch k := c.Keyspaces[name]; {
		case dbname.IsTemporary(name) && name != in.temporary:
		case in.database == "":
			o.addKeyspace(k, name)
		case k.Place.Database == in.database:
			o.addKeyspace(k, k.SchemaName())
		}
	}
	// Older tables come first, so that a new table never takes the OID of an existing one.
	tables := slices.SortedFunc(maps.Keys(o.byTable), func(a, b *schema.Table) int {
		return cmp.Or(cmp.Compare(a.Storage, b.Storage), cmp.Compare(a.Name, b.Name))
	})
	for _, t := range tables {
		o.byTable[t].oid = o.assign(o.byTable[t], "table", string(t.ID[:]))
	}
	for _, t := range tables {
		if rel := o.byTable[t]; rel.kind == "r" {
			o.addParts(rel)
		}
	}
	for _, rel := range o.relations {
		if rel.table != nil || rel.rule != 0 {
			o.addRowType(rel)
		}
	}
	for _, name := range c.Roles.Names() {
		o.roleOIDs[name] = o.assign(role(name), "role", name)
	}
	for _, name := range c.Databases() {
		o.databaseOIDs[name] = o.assign(name, "database", name)
	}
	for _, t := range tables {
		if name := o.byTable[t].tablespace(); name != "" && o.tablespaceOIDs[name] == 0 {
			o.tablespaceOIDs[name] = o.assign(tablespace(name), "tablespace", name)
		}
	}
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

// add lists a relation. An index or a sequence may have the name of a table, which then wins.
func (o *objects) add(r *relation) *relation {
	o.relations = append(o.relations, r)
	if name := [2]string{r.in.name, r.name}; r.kind != "i" && r.kind != "S" || o.byName[name] == nil {
		o.byName[name] = r
	}
	return r
}

// addKeyspace leaves the relations in byTable without OIDs.
func (o *objects) addKeyspace(k *schema.Keyspace, as string) {
	n := &namespace{name: as, keyspace: k}
	if as == dbname.Public && k.Place.Schema == as {
		n.oid, o.byOID[publicOID] = publicOID, n
	} else {
		n.oid = o.assign(n, "keyspace", k.Name)
	}
	o.namespaces, o.byKeyspace[k.Name] = append(o.namespaces, n), n
	for _, t := range k.Tables.Sorted() {
		switch {
		case t.Name == plan.SequencesTable: // tools would take it for one of the application's
		case t.Options.IsSequence():
			o.byTable[t] = o.add(&relation{name: t.Name, in: n, kind: "S", sequence: &sequence{Sequence: *t.Options.Sequence(), stored: t}})
		default:
			o.byTable[t] = o.add(&relation{name: t.Name, in: n, kind: "r", table: t})
		}
	}
	o.findOwners(k)
	o.addExtensions(n)
	for _, t := range k.Views() {
		o.byTable[t] = o.add(&relation{name: t.Name, in: n, kind: "m", table: t})
	}
	for _, name := range slices.Sorted(maps.Keys(k.SQLViews)) {
		view := o.add(&relation{name: name, in: n, kind: "v"})
		view.oid, view.rule = o.assign(view, "view", k.Name, name), o.assign(name, "rule", k.Name, name)
	}
	for _, name := range slices.Sorted(maps.Keys(k.Enums)) {
		o.addEnum(n, name)
	}
	for _, f := range k.Functions {
		own := &function{Function: f, in: n}
		own.oid = o.assign(own, "function", k.Name, f.Signature())
		o.functions = append(o.functions, own)
	}
}

// addParts adds a table's indexes, constraints, defaults and sequences.
func (o *objects) addParts(r *relation) {
	t, id := r.table, string(r.table.ID[:])
	addConstraint := func(c *constraint) {
		c.on, c.oid = r, o.assign(c, "constraint", id, c.name)
		o.constraints, r.constraints = append(o.constraints, c), append(r.constraints, c)
	}
	addIndex := func(kind string, index *schema.Index) {
		if x := newIndex(r, index); x != nil {
			x.oid, r.indexes = o.assign(o.add(x), kind, id, x.name), append(r.indexes, x)
			if index == nil || index.IsConstraint() {
				addConstraint(&constraint{name: x.name, index: x, columns: x.key})
			}
		}
	}
	if t.HiddenKey() == nil {
		addIndex("key", nil)
	}
	for _, x := range t.Indexes {
		if !t.IsKeyIndex(x) {
			addIndex("index", x)
		}
	}
	for _, check := range checksOf(t) {
		addConstraint(check)
	}
	for _, l := range o.of.LinksOf(t) {
		addConstraint(&constraint{name: l.Name, link: l, columns: l.From, notValid: l.NotValid})
	}
	r.defaults = map[*schema.Column]int64{}
	for _, c := range t.Declared() {
		if c.Default != "" {
			o.addSequenceOf(r, c)
		}
		if c.Default != "" && identityOf(c) == "" || t.Constraints.GenerationOf(c) != nil {
			r.defaults[c] = o.assign(c, "default", id, c.Name)
		}
	}
}

// number returns the attnum of a table's column, or 0 for nil.
func (r *relation) number(c *schema.Column) int64 {
	return int64(1 + slices.Index(r.table.Declared(), c))
}

func (r *relation) numbers(columns []*schema.Column) (list []int64) {
	for _, c := range columns {
		list = append(list, r.number(c))
	}
	return list
}

// Attribute returns a column's attrelid and attnum, by which a client finds the column of a result in pg_attribute.
// Both are 0 for a hidden key and for a system table, which the catalog does not list.
func Attribute(c *schema.Catalog, in *settings.Session, t *schema.Table, column *schema.Column) (table uint32, number uint16) {
	rel, i := objectsOf(c, in).byTable[t], slices.Index(t.Declared(), column)
	if rel == nil || rel.table != t || i < 0 || i >= math.MaxInt16 {
		return 0, 0
	}
	return uint32(rel.oid), uint16(i + 1)
}

func (f *function) specificName() string { return f.Name + "_" + strconv.FormatInt(f.oid, 10) }
