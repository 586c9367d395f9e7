// Package plan turns statements into plans: names, types, bind markers and key restrictions resolved once, so that a
// plan runs many times without looking at the text again. It may import everything of lower ranks. Start reading at
// Prepare.
package plan

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of a statement. Each has an error that names it.
const (
	MaxProduct   = 10_000       // partitions, or clustering slices, that the IN relations of one statement may multiply to
	MaxSlices    = 40_000       // clustering slices that one statement may read of each partition
	MaxRelations = 10_000       // relations of one WHERE clause; each is checked against those before it
	MaxBatchSize = limits.Batch // bytes of one batch's mutations: refused
	MaxDepth     = 100          // nesting of expressions; the parser holds it too
)

// ColumnSpec describes a result column or a bind marker.
type ColumnSpec struct {
	Keyspace, Table, Name string
	Type                  *types.Type
	// ID identifies a column of SELECT * under any name. It is 0 for all other columns.
	ID uint64
	// ExactFor names the column that a bind parameter is written to, if NeedsExactTimes holds for that column.
	ExactFor string
}

// BindsAlike reports whether values that were encoded for some bind parameters mean the same for others.
func BindsAlike(was, now []ColumnSpec) bool {
	return slices.EqualFunc(was, now, func(was, now ColumnSpec) bool { return wire.ReadsAlike(was.Type, now.Type) })
}

// Schema is where names are looked up: the catalog, and the system keyspaces beside it.
type Schema struct {
	Catalog *schema.Catalog
	System  map[string]*schema.Keyspace
	Memory  *budget.Meter // what planning is charged to; nil: it has no limit

	CompileFormula FormulaCompiler // required for writes to tables that have SQL expressions

	Settings *settings.Session // nil: the defaults
	// Written says that the client has written the statement, so that its tables have the names of the session's database.
	Written bool
	// GivenKeys says that the keys of a statement that is not Written come from a client, and not from stored rows. So
	// 1.0 names the key 1 where it does in a client's CQL.
	GivenKeys bool
	// Decide returns the value that a constant has in its table, or nil if that is CQL's. The field may be nil.
	Decide func(Term) []byte
}

// Keyspace finds a keyspace of either kind.
func (s *Schema) Keyspace(name string) (*schema.Keyspace, bool) {
	if k, ok := s.Catalog.Keyspace(name); ok {
		return k, true
	}
	k, ok := s.System[name]
	return k, ok
}

// Object is an enum, a sequence or a view. It is locked by its name.
type Object struct {
	Keyspace, Name string
	IsType         bool // types and relations may have equal names
}

// Plan is a prepared statement. It is immutable: any number of requests run it at the same time.
type Plan struct {
	// Body is one of *Select, *Write, *Batch, *Transaction, *Change, *Use, *Describe, *Access, *Nothing, SQL.
	Body any
	// Kind names the statement for people: "SELECT", "CREATE TABLE".
	Kind string
	// Markers are the bind markers in the order of the text.
	Markers []ColumnSpec
	// Places are, for each marker, where it stands and what errors call it.
	Places []MarkerPlace
	// PartitionKey gives, for each partition key column, the marker that is its value; nil unless each is a marker of
	// its own.
	PartitionKey []uint16
	// Columns of the result; nil when there are no rows.
	Columns []ColumnSpec
	// Needs are the permissions that whoever runs it must have.
	Needs []Need
	// Timeouts are the values of USING TIMEOUT. A batch or a transaction may have several.
	Timeouts []*Expr
	// Calls says that it runs functions of users, which may take their time, and be replaced.
	Calls bool
	// Masked is set for a SELECT of a table with masks.
	Masked *Masked
	// Tables the plan was made for: it holds while they are what the catalog has.
	Tables []*schema.Table
	// Objects are the views, enums and sequences that a SQL statement names.
	Objects []Object
	// Numbered are the tables of the serial and identity columns whose sequences it names.
	Numbered []*schema.Table
	// Catalog the plan was made under: while it is the newest one, Tables needs no look.
	Catalog *schema.Catalog
	// Session is the keyspace the names were resolved in.
	Session string
	// Settings are those of the session that it was planned for; nil: the defaults.
	Settings *settings.Session
	// Rules are the dialect rules of statements that it runs by. A statement that the node has built has none.
	Rules dialect.Rules
	// Qualified says that every table has its keyspace before its name: the statement means the same after USE.
	Qualified bool
	// Text is the statement's. Page states are tied to its hash (HashIn).
	Text string
	// Hash is HashIn(Session).
	Hash uint64
	// Fingerprint is activity.Fingerprint(Text), or 0 if nobody has computed it.
	Fingerprint uint64
	// Cost is the memory that planning was charged, in bytes. Whoever keeps the plan charges as much.
	Cost int
	// Warnings for the client.
	Warnings []Warning
	// Written is Schema.Written: the statement is a client's CQL.
	Written bool
	millis  error // CheckMicros' error for a literal
	// FloatKeys are the WHERE clauses and inserted keys for which ChangedFloats may find something.
	FloatKeys      []*Where
	convertsFloats bool
}

// HashIn is the hash of the statement's text and a session's keyspace.
func (p *Plan) HashIn(keyspace string) uint64 {
	d := xxhash.New()
	_, _ = d.WriteString(keyspace)
	_, _ = d.Write([]byte{0})
	_, _ = d.WriteString(p.Text)
	return d.Sum64()
}

// Valid reports whether the plan still holds under a catalog: no table it names was altered, dropped or truncated.
func (p *Plan) Valid(s *Schema) bool {
	if p.Catalog == s.Catalog {
		return true
	}
	if _, ok := p.Body.(Definition); ok {
		return true
	}
	if p.Catalog != nil && (p.Catalog.Private || s.Catalog.Private) {
		return false // a transaction's own changes leave the epochs of tables as they are
	}
	if p.Settings != nil && (len(p.Settings.Path) > 1 || p.Settings.Temporary != "") && !p.Qualified {
		return false // a new table may hide one that is later on the search path
	}
	switch p.Body.(type) {
	case *Change, *Access, *Nothing, SQL:
		return false // types and tables it looked at may be others now
	}
	for _, t := range p.Tables {
		if t.Virtual {
			continue
		}
		now, ok := s.Catalog.Table(t.Keyspace, t.Name)
		if t.Base != nil {
			t = t.Base
			now, ok = s.Catalog.Table(t.Keyspace, t.Name)
		}
		if !ok || now.ID != t.ID || now.Epoch != t.Epoch {
			return false
		}
	}
	return !p.Calls
}

// Prepare makes a plan of a parsed statement. keyspace is what unqualified names are looked up in, "" when there is
// none. Errors are *wire.Error.
func Prepare(parsed *cql.Parsed, s *Schema, keyspace string) (*Plan, error) {
	p := &Plan{Kind: parsed.Statement.Kind(), Catalog: s.Catalog, Session: keyspace, Qualified: cql.Qualified(parsed.Statement), Markers: make([]ColumnSpec, len(parsed.Markers)),
		Places: make([]MarkerPlace, len(parsed.Markers))}
	p.Settings, p.Written = s.Settings, s.Written
	c := &compiler{schema: s, keyspace: keyspace, plan: p}
	err := c.statement(parsed.Statement)
	for _, list := range [][]ColumnSpec{p.Markers, p.Columns} {
		for i := 0; i < len(list) && err == nil; i++ {
			err = c.chargeSpec(&list[i])
		}
	}
	if err := cmp.Or(MemoryError(s.Memory.Err()), err); err != nil {
		return nil, err
	}
	for i, m := range p.Markers {
		if m.Type == nil {
			return nil, at(parsed.Markers[i], "Cannot infer the type of bind marker %d", i+1)
		}
	}
	p.Needs = append(c.needs(parsed.Statement), p.Needs...)
	if p.Written {
		if err := cmp.Or(p.requireExactTimes(), p.refuseMillis()); err != nil {
			return nil, err
		}
		p.reviewWrites()
		if err := CheckStreams(p.Writes()); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (c *compiler) statement(st cql.Statement) (err error) {
	p := c.plan
	switch st := st.(type) {
	case *cql.Select:
		if p.Body, err = c.selectStatement(st); err == nil && c.table.Masked() {
			err = c.maskedSelect(st)
		}
	case *cql.DropFunction:
		p.Body, err = c.dropFunction(st)
	case *cql.DropTable:
		p.Body, err = c.dropTable(st)
	case *cql.Insert:
		p.Body, err = c.insert(st)
	case *cql.Update:
		p.Body, err = c.update(st)
	case *cql.Delete:
		p.Body, err = c.delete(st)
	case *cql.Batch:
		p.Body, err = c.batch(st)
	case *cql.Transaction:
		p.Body, err = c.transaction(st)
	case *cql.Use:
		p.Body = &Use{Keyspace: strings.Clone(st.Keyspace)} // the session must not keep the whole text
		if _, ok := c.schema.Keyspace(st.Keyspace); !ok {
			err = refuse(dberr.UndefinedKeyspace, st.NameAt,
				"Keyspace '%s' does not exist%s", st.Keyspace, c.nearKeyspace(st.Keyspace))
		}
	case *cql.Describe:
		p.Body, err = c.describe(st)
	case *cql.Unsupported:
		p.Body, err = c.unsupported(st)
	default:
		access, refused := c.access(st)
		if access != nil || refused != nil {
			p.Body = access
			return refused
		}
		p.Body, err = c.change(st)
	}
	return err
}

// Use switches the session's keyspace.
type Use struct{ Keyspace string }

// Describe is DESCRIBE: What and the names resolved against the session.
type Describe struct {
	*cql.Describe
	Keyspace string // the session's
}

func (c *compiler) describe(st *cql.Describe) (*Describe, error) {
	c.plan.Columns = describeColumns(st, c.keyspace)
	return &Describe{Describe: st, Keyspace: c.keyspace}, nil
}

// describeColumns are the columns cqlsh expects of a DESCRIBE. CLUSTER shows who owns what only inside a keyspace that
// is stored.
func describeColumns(st *cql.Describe, keyspace string) []ColumnSpec {
	text := func(table string, names ...string) (list []ColumnSpec) {
		for _, n := range names {
			list = append(list, ColumnSpec{Keyspace: "system", Table: table, Name: n, Type: types.VarcharType})
		}
		return list
	}
	if st.What == "CLUSTER" {
		list := text("describe", "cluster", "partitioner", "snitch")
		if keyspace == "" || schema.IsSystem(keyspace) {
			return list
		}
		ownership := types.NewMap(types.VarcharType, types.NewList(types.VarcharType, false), false)
		return append(list, ColumnSpec{Keyspace: "system", Table: "describe", Name: "range_ownership", Type: ownership})
	}
	switch st.What {
	case "KEYSPACES", "TABLES", "TYPES", "FUNCTIONS", "AGGREGATES":
		return text("describe", "keyspace_name", "type", "name")
	}
	return text("describe", "keyspace_name", "type", "name", "create_statement")
}

// compiler is one Prepare under way.
type compiler struct {
	schema   *Schema
	keyspace string
	plan     *Plan
	table    *schema.Table // what column names mean
	ordinal  map[*schema.Column]int
	resolved map[*schema.Column]bool // the columns that a SELECT has looked up by name; nil in other statements

	// inRow admits columns in expressions; aggregates collects calls of aggregate functions, nil where they aren't
	// allowed.
	inRow      bool
	aggregates *[]*Aggregate
	grouping   bool               // the select list has aggregates or GROUP BY: columns mean the first row of a group
	inside     bool               // inside an aggregate's argument
	idle       map[*cql.Cast]bool // casts to the type that their value has
	depth      int
	standIns   map[*cql.Column]*Expr // terms that are compiled already
	suited     map[trial]fit         // what suits has answered
	masking    bool                  // the select list sees columns through their masks

	conditional bool // the statement has conditions: its row is read, and may be counted on

	lets map[string]Let // by name; nil outside a transaction
}

// lookup finds the table of a statement.
func (c *compiler) lookup(n cql.Name) (*schema.Table, error) {
	ks := c.schema.written(n.Keyspace)
	if ks == "" {
		ks = c.schema.Resolve(c.keyspace, n.Name)
	}
	if ks == "" {
		return nil, refuse(dberr.UndefinedTable, n, noKeyspace)
	}
	k, ok := c.schema.Keyspace(ks)
	if !ok && c.schema.Written {
		if err := c.schema.CheckSchema("", n.Keyspace); err != nil {
			return nil, refuse(dberr.UndefinedTable, n, "%v", err)
		}
	}
	if !ok {
		return nil, refuse(dberr.UndefinedTable, n, "keyspace %s does not exist%s", ks, c.nearKeyspace(ks))
	}
	t := k.Tables.Get(n.Name)
	if t == nil {
		t = k.View(n.Name)
	}
	if t == nil && k.SQLViews[n.Name] != "" {
		return nil, refuse(dberr.IsView, n, "%s is a view: it can only be read, with a SQL SELECT", k.NameOf(n.Name))
	}
	if t == nil {
		return nil, refuse(dberr.UndefinedTable, n,
			"table %s does not exist%s", k.NameOf(n.Name), meant(n.Name, k.Tables.Names()))
	}
	return t, nil
}

// use makes a table the one that column names mean.
func (c *compiler) use(n cql.Name) error {
	t, err := c.lookup(n)
	if err != nil {
		return err
	}
	if err := c.charge(statementBytes + columnBytes*len(t.Columns)); err != nil {
		return err
	}
	c.table = t
	c.ordinal = make(map[*schema.Column]int, len(t.Columns))
	for i, col := range t.Columns {
		c.ordinal[col] = i
	}
	c.plan.Tables = append(c.plan.Tables, t)
	return nil
}

// writable refuses system tables.
func (c *compiler) writable(n cql.Name) error {
	if c.table.View != nil {
		return at(n, "Cannot directly modify a materialized view")
	}
	if t := c.table; t.ReadOnly {
		return at(n, "%s is read-only while ADD PRIMARY KEY copies its rows. If that statement was interrupted, "+
			"run it again, or run ALTER TABLE %s RESET (read_only)", t.FullName(), t.QuotedName())
	}
	if c.table.Virtual || schema.IsSystem(c.table.Keyspace) {
		return coded(wire.CodeUnauthorized, n, "%s is a system table and is read-only", c.table.FullName())
	}
	return nil
}

func (c *compiler) column(id cql.Ident) (*schema.Column, error) {
	col, ok := c.table.Column(id.Name)
	if !ok {
		return nil, refuse(dberr.UndefinedColumn, id,
			"Undefined column name %s in table %s%s", id.Name, c.table.FullName(), c.nearColumn(id.Name))
	}
	if c.resolved != nil {
		c.resolved[col] = true
	}
	return col, nil
}

// bind records a marker's meaning.
func (c *compiler) bind(m *cql.Marker, name string, t *types.Type) (about string) {
	about = "marker " + strconv.Itoa(m.Index+1) + " (" + strings.Trim(name, "[]") + ")"
	if c.table != nil {
		if _, ok := c.table.Column(name); ok {
			about = "marker " + strconv.Itoa(m.Index+1) + " (column " + name + ")"
		}
	}
	if m.Name != "" {
		name = m.Name
	}
	spec := ColumnSpec{Name: name, Type: t}
	if c.table != nil {
		spec.Keyspace, spec.Table = c.table.Keyspace, c.table.Name
	}
	c.plan.Markers[m.Index], c.plan.Places[m.Index] = spec, MarkerPlace{m.Pos, about}
	return about
}

// SQL is the Body of a statement that package sql has planned.
type SQL interface{ Writes() bool }

// Definition is the Body of DDL as PostgreSQL spells it. It resolves its names when it runs, so its plan is always valid.
type Definition interface {
	// Definition returns the roles that the statement is about, and whether its text has a password.
	Definition() (roles []string, password bool)
}

// Meant asks for the name that looks most like one that doesn't exist; "" when none is near. It sorts the list.
func Meant(name string, list []string) string { return meant(name, list) }
