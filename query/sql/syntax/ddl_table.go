package syntax

import cql "github.com/nodedb/nodedb/query/cql/syntax"

// TableDefinition is what CREATE TABLE says beside the name.
type TableDefinition struct {
	Columns []*ColumnDefinition
	Key     [][]string // the partition key, then each clustering column; nil: none was declared
	Checks  []Check
	Unique  []IndexDefinition
	With    cql.With // the options, in either spelling
	// Tablespace is the name after TABLESPACE; "": there is none.
	Tablespace string

	// Of CREATE TABLE … AS:
	Query  string   // its text
	Names  []string // of its first columns
	NoData bool
}

// Check is a CHECK constraint.
type Check struct {
	Name      string // "": it has none
	Condition *Expr
}

// ColumnDefinition is a column of CREATE TABLE or ADD COLUMN.
type ColumnDefinition struct {
	At       int
	Name     string
	Type     TypeName
	Default  *Expr // nil: none
	NotNull  bool
	Identity *Identity // nil: it is no serial or identity column
}

// Verb says what an action of ALTER TABLE does.
type Verb uint8

// The verbs, and the members of Action that they use beside Column.
const (
	AddColumn      Verb = iota // Table: the column, and its checks
	DropColumn                 // Cascade
	SetDefault                 // Default; nil is DROP DEFAULT
	SetNotNull                 //
	DropNotNull                //
	RenameColumn               // To
	RenameTable                // To
	AddPrimaryKey              // Table: the key
	DropIdentity               //
	SetOwner                   //
	ResetReadOnly              //
	AddUnique                  // Table: the constraint
	DropConstraint             // To: its name
	SetOptions                 // Table: the options
	SetTablespace              // To
)

// Action is one action of ALTER TABLE.
type Action struct {
	Verb       Verb
	At         int
	If         bool // [NOT] EXISTS
	Cascade    bool
	Column, To string
	Default    *Expr
	Identity   *Identity // in the place of Default
	Table      TableDefinition
}

const noForeignKeys = "foreign keys are not supported, because nodedb cannot enforce them: remove the constraint, " +
	"and check the reference in the application"

const noIndexTablespace = "an index is in the tablespace of its table: remove TABLESPACE, or move the table"

var (
	lackingConstraints = []lacking{
		{"references", noForeignKeys}, {"foreign key", noForeignKeys},
		{"exclude using", "exclusion constraints are not supported"}, {"exclude (", "exclusion constraints are not supported"},
		{"generated always as (", "generated columns are not supported: compute the value in a view"},
		{"using index tablespace", noIndexTablespace},
		{"deferrable", "constraints cannot be deferred: remove DEFERRABLE"},
	}
	lackingTableClauses = []lacking{
		{"partition by", "PARTITION BY is not supported: every table is partitioned by the first column of its primary key"},
		{"inherits", "inheritance is not supported"},
	}
)

func (p *parser) createTable(d *DDL) {
	t := &TableDefinition{}
	d.If, d.Names, d.Table = p.accept("if", "not", "exists"), []*From{p.tableName()}, t
	if after := scan(p.source, p.peek().end).text; p.is("(") && after != "," && after != ")" {
		enclosed(p, func() bool {
			p.tableElement(t)
			return true
		})
		p.tableClauses(t)
		return
	}
	if p.is("(") {
		t.Names = p.names()
	}
	if p.accept("primary", "key") {
		p.setKey(t, p.keyColumns())
	}
	p.storageParameters(t)
	t.Tablespace = p.tablespace()
	p.expect("as")
	at := p.token.at
	p.stops = []string{"with"}
	p.query()
	t.Query = p.source[at:p.last]
	if t.NoData = p.accept("with", "no", "data"); !t.NoData {
		p.accept("with", "data")
	}
}

// tablespace reads [TABLESPACE name].
func (p *parser) tablespace() string {
	if !p.accept("tablespace") {
		return ""
	}
	return p.name()
}

func (p *parser) isTableConstraint() bool {
	return p.is("constraint") || p.is("primary", "key") || p.is("check", "(") || p.is("unique", "(") ||
		p.is("unique", "nulls") || p.is("foreign", "key") || p.is("exclude", "using") || p.is("exclude", "(")
}

func (p *parser) tableElement(t *TableDefinition) {
	name := ""
	switch {
	case p.is("like"):
		p.refuse("(LIKE …) is not supported: CREATE TABLE new LIKE old copies the columns, their defaults and the key")
	case !p.isTableConstraint():
		p.columnDefinition(t)
		return
	case p.accept("constraint"):
		name = p.name()
	}
	if p.accept("unique") {
		p.nullsDistinct()
		t.Unique = append(t.Unique, IndexDefinition{Name: name, Columns: p.names(), Unique: true})
		p.accept("not", "deferrable")
		p.refuseAny(lackingConstraints)
		return
	}
	if p.refuseAny(lackingConstraints); p.accept("check") {
		t.Checks = append(t.Checks, Check{name, p.checkCondition()})
		return
	}
	p.expect("primary", "key")
	p.setKey(t, p.keyColumns())
	p.accept("not", "deferrable")
	p.refuseAny(lackingConstraints)
}

func (p *parser) nullsDistinct() {
	if p.is("nulls", "not") {
		p.refuse("NULLS NOT DISTINCT is not supported: rows with a null never conflict")
	}
	p.accept("nulls", "distinct")
}

func (p *parser) checkCondition() *Expr {
	p.expect("(")
	e := p.expr()
	p.expect(")")
	return e
}

// keyColumns reads (a, b), or ((a, b), c) with a partition key of several columns as in CQL.
func (p *parser) keyColumns() (key [][]string) {
	if p.expect("("); p.is("(") {
		key = append(key, p.names())
	} else {
		key = append(key, []string{p.name()})
	}
	for p.accept(",") {
		key = append(key, []string{p.name()})
	}
	p.expect(")")
	return key
}

func (p *parser) setKey(t *TableDefinition, key [][]string) {
	if t.Key != nil {
		p.failf("multiple primary keys for one table are not allowed")
	}
	t.Key = key
}

func (p *parser) columnDefinition(t *TableDefinition) {
	c := &ColumnDefinition{At: p.token.at, Name: p.name()}
	if c.Type = p.typeName(); serialTypes[c.Type.Name] != "" {
		c.Type.Name, c.Identity, c.NotNull = serialTypes[c.Type.Name], &Identity{Start: 1}, true
	}
	t.Columns = append(t.Columns, c)
	for nullable := false; ; {
		name := ""
		if p.accept("constraint") {
			name = p.name()
		}
		switch p.refuseAny(lackingConstraints); {
		case p.accept("not", "null"):
			c.NotNull = true
		case p.accept("null"):
			nullable = true
		case c.Default == nil && c.Identity == nil && p.accept("generated"):
			c.Identity, c.NotNull = p.identity(), true
		case c.Default == nil && c.Identity == nil && p.accept("default"):
			c.Default = p.restricted()
		case p.accept("primary", "key"):
			p.setKey(t, [][]string{{c.Name}})
		case p.accept("check"):
			t.Checks = append(t.Checks, Check{name, p.checkCondition()})
		case p.accept("collate"):
			p.columnCollation()
		case p.accept("not", "deferrable"):
		case p.accept("unique"):
			p.nullsDistinct()
			t.Unique = append(t.Unique, IndexDefinition{Name: name, Columns: []string{c.Name}, Unique: true})
		case name != "":
			p.expected("a constraint")
		default:
			return
		}
		if nullable && c.NotNull {
			p.failf("conflicting NULL and NOT NULL declarations for column %s", c.Name)
		}
	}
}

func (p *parser) columnCollation() {
	p.accept("pg_catalog", ".")
	if name := p.name(); name != "C" && name != "POSIX" && name != "default" && name != "ucs_basic" {
		p.refuse(`text is ordered by code points: only COLLATE "C" is supported`)
	}
}

func (p *parser) alterTable(d *DDL) {
	d.If, d.Names = p.accept("if", "exists"), []*From{p.onlyTable()}
	a := Action{At: p.token.at}
	switch {
	case p.accept("rename", "to"):
		a.Verb, a.To = RenameTable, p.name()
	case p.accept("with"):
		a.Verb = SetOptions
		if p.cqlOptions(&a.Table); a.Table.With.Order != nil || a.Table.With.CompactStorage {
			p.token.at = a.At
			p.failf("CLUSTERING ORDER and COMPACT STORAGE can be set only in CREATE TABLE")
		}
	case p.is("rename", "constraint"):
		p.refuse("a constraint cannot be renamed: drop it and add it again")
	case p.accept("rename"):
		p.acceptBeforeName("column")
		a.Verb, a.Column = RenameColumn, p.name()
		p.expect("to")
		a.To = p.name()
	default:
		d.Actions = list(p, p.action)
		return
	}
	d.Actions = []Action{a}
}

func (p *parser) action() Action {
	a := Action{At: p.token.at}
	switch {
	case p.accept("add"):
		p.addition(&a)
	case p.accept("drop", "constraint"):
		a.Verb, a.If, a.To, a.Cascade = DropConstraint, p.accept("if", "exists"), p.name(), p.cascade()
	case p.accept("drop"):
		p.acceptBeforeName("column")
		a.Verb, a.If, a.Column, a.Cascade = DropColumn, p.accept("if", "exists"), p.name(), p.cascade()
	case p.accept("alter"):
		p.acceptBeforeName("column")
		a.Column = p.name()
		p.columnAction(&a)
	case p.accept("owner", "to"):
		a.Verb, a.To = SetOwner, p.name()
	case p.accept("reset", "(", "read_only", ")"):
		a.Verb = ResetReadOnly
	case p.is("set", "(") && p.accept("set"):
		a.Verb, a.Table.With.Options = SetOptions, p.parameters(cql.AsParameter)
	case p.is("reset", "(") && p.accept("reset"):
		a.Verb, a.Table.With.Options = SetOptions, p.parameters(cql.AsReset)
	case p.accept("set", "tablespace"):
		a.Verb, a.To = SetTablespace, p.name()
	case p.is("set", "schema"):
		p.refuse("a table cannot move to another schema: copy it with CREATE TABLE … AS")
	default:
		p.expected("ADD, DROP, ALTER or RENAME")
	}
	return a
}

func (p *parser) addition(a *Action) {
	if p.isTableConstraint() {
		a.Verb = AddPrimaryKey
		if p.tableElement(&a.Table); a.Table.Unique != nil {
			a.Verb = AddUnique
		} else if a.Table.Key == nil {
			p.refuse("a CHECK cannot be added to existing rows: ALTER TABLE t ALTER c CHECK c > 0 checks only later writes")
		}
		return
	}
	p.acceptBeforeName("column")
	a.Verb, a.If = AddColumn, p.accept("if", "not", "exists")
	if p.columnDefinition(&a.Table); a.Table.Key != nil {
		p.refuse("add the column first, then fill it, and then ADD PRIMARY KEY")
	}
	a.Column = a.Table.Columns[0].Name
}

func (p *parser) columnAction(a *Action) {
	switch {
	case p.accept("set", "default"):
		a.Verb, a.Default = SetDefault, p.expr()
	case p.accept("drop", "default"):
		a.Verb = SetDefault
	case p.accept("set", "not", "null"):
		a.Verb = SetNotNull
	case p.accept("drop", "not", "null"):
		a.Verb = DropNotNull
	case p.accept("add", "generated"):
		a.Verb, a.Identity = SetDefault, p.identity()
	case p.accept("drop", "identity"):
		a.Verb = DropIdentity
		a.If = p.accept("if", "exists")
	case p.is("type"), p.is("set", "data", "type"):
		p.refuse("the type of a column cannot be changed: add a column, fill it with UPDATE, drop the old one and rename the new one")
	default:
		p.expected("SET or DROP, then DEFAULT or NOT NULL")
	}
}
