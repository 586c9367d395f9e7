package syntax

import (
	"cmp"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/collation"
)

// TableDefinition is what CREATE TABLE says beside the name.
type TableDefinition struct {
	Columns []*ColumnDefinition
	Key     [][]string // the partition key, then each clustering column; nil: none was declared
	KeyName string     // of its constraint; "": it has none
	Checks  []Check
	Foreign []ForeignKey
	Unique  []IndexDefinition
	With    cql.With // the options, in either spelling
	// Tablespace is the name after TABLESPACE; "": there is none.
	Tablespace string

	DropOnCommit bool

	KeyTiming Timing

	// Of CREATE TABLE … AS:
	Query  string   // its text
	Names  []string // of its first columns
	NoData bool
}

// ColumnDefinition is a column of CREATE TABLE or ADD COLUMN.
type ColumnDefinition struct {
	At       int
	Name     string
	Type     TypeName
	Default  *Expr // nil: none
	NotNull  bool
	Identity *Identity // nil: it is no serial or identity column
	Computed *Expr     // of GENERATED ALWAYS AS (…) STORED
	Like     *Like     // not nil: it stands for the columns of another table, and has only At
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

	AddConstraint      // Table: a CHECK or a foreign key
	ValidateConstraint // To: its name
	AlterConstraint    // To: its name; Table: a foreign key with only its timing
	RenameConstraint   // Column: its name; To
	SetType            // Table: the column with its new type; Default: USING
	SetExpression      // Default; nil is DROP EXPRESSION
	AlterSequence      // Sequence; for a column, Identity is nil unless SET GENERATED is given
	AddLabel           // To: the label; Column: its neighbour, if Side is not 0
	RenameLabel        // Column: the label; To
	Tune               // changes nothing; Column may be ""
	AdoptIndex         // To: a unique index; Table: the key or UNIQUE that replaces it, without columns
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
	Sequence   SequenceOptions
	Side       int // -1: BEFORE; 1: AFTER
}

const noIndexTablespace = "an index is in the tablespace of its table: remove TABLESPACE, or move the table"

var (
	lackingConstraints = []lacking{
		{"exclude using", "exclusion constraints are not supported"}, {"exclude (", "exclusion constraints are not supported"},
		{"include (", "a key cannot have INCLUDE: remove it, or use CREATE UNIQUE INDEX"},
		{"deferrable", "only UNIQUE, PRIMARY KEY and foreign keys can be deferred: remove DEFERRABLE"},
	}
	lackingTableClauses = []lacking{
		{"partition by", "PARTITION BY is not supported: every table is partitioned by the first column of its primary key"},
		{"partition of", noPartitions}, {"inherits", noInheritance}, {"of", noTypedTables},
	}
)

func (p *parser) createTable(d *DDL) {
	t := &TableDefinition{}
	d.If, d.Names, d.Table = p.accept("if", "not", "exists"), []*From{p.tableName()}, t
	if p.refuseAny(lackingTableClauses); p.accept("(", ")") {
		p.refuseAny(lackingTableClauses)
		p.refuse("a table must have at least one column")
	}
	if after := p.scan(p.peek().end).text; p.is("(") && after != "," && after != ")" {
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
	p.onCommit(t)
	t.Tablespace = p.tablespace()
	p.expect("as")
	at := p.token.at
	p.stops = []string{"with"}
	p.query()
	t.Query = p.source[at:p.last]
	if t.Key != nil && p.accept("allow", "filtering") { // as outside a schema
		return
	}
	if t.NoData = p.accept("with", "no", "data"); !t.NoData {
		p.accept("with", "data")
	}
}

// createTemporary reads what follows CREATE, if that is temporary. Of a view it reads only the name: Parse reads the rest.
func (p *parser) createTemporary(d *DDL) bool {
	ahead := *p
	replaces := ahead.accept("or", "replace")
	if d.Temporary = ahead.acceptTemporary() || ahead.is("view", "pg_temp", "."); !d.Temporary {
		return false
	}
	switch *p = ahead; {
	case !replaces && p.accept("table"):
		d.Kind = "CREATE TABLE"
		p.createTable(d)
	case !replaces && p.accept("sequence"):
		d.Kind = "CREATE SEQUENCE"
		p.sequenceStatement(d)
	default:
		d.Kind = "CREATE VIEW"
		p.expect("view")
		d.If, d.Names = p.accept("if", "not", "exists"), []*From{p.tableName()}
		p.skipRest()
	}
	return true
}

func (p *parser) acceptTemporary() bool {
	return p.accept("temp") || p.accept("temporary") || p.oneOf("global", "local") != "" && p.oneOf("temp", "temporary") != ""
}

func (p *parser) onCommit(t *TableDefinition) {
	p.refuseAny([]lacking{{"on commit delete", "ON COMMIT DELETE ROWS is not supported: use ON COMMIT DROP, or TRUNCATE"}})
	t.DropOnCommit = t.DropOnCommit || !p.accept("on", "commit", "preserve", "rows") && p.accept("on", "commit", "drop")
}

// tablespace reads [TABLESPACE name].
func (p *parser) tablespace() string {
	if !p.accept("tablespace") {
		return ""
	}
	return p.name()
}

func (p *parser) tableElement(t *TableDefinition) {
	switch {
	case p.accept("like"):
		at := p.token.at
		t.Columns = append(t.Columns, &ColumnDefinition{At: at, Like: p.likeClause()})
	case p.isTableConstraint():
		p.tableConstraint(t)
	default:
		p.columnDefinition(t)
	}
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
		c.Type.Name, c.Identity, c.NotNull = serialTypes[c.Type.Name], &Identity{Start: 1, Serial: true}, true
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
		case c.Default == nil && c.Identity == nil && p.accept("generated", "always", "as", "("):
			c.Computed = p.wholeExpr()
			if p.expect(")"); !p.accept("stored") {
				p.refuse("virtual generated columns are not supported: use STORED")
			}
		case c.Default == nil && c.Identity == nil && p.accept("generated"):
			c.Identity, c.NotNull = p.identity(), true
		case c.Default == nil && c.Identity == nil && p.accept("default"):
			p.ofColumn = p.outerCollate()
			c.Default = p.spanned(p.restricted)
		case p.accept("primary", "key"):
			p.setKey(t, [][]string{{c.Name}})
			t.KeyName, t.KeyTiming = name, p.timingOf()
		case p.accept("check"):
			t.Checks = append(t.Checks, p.check(name))
		case p.is("references"):
			t.Foreign = append(t.Foreign, p.references(name, []string{c.Name}))
		case p.accept("collate"):
			c.Type.Collation = p.columnCollation()
		case p.accept("not", "deferrable"):
		case p.accept("unique"):
			t.Unique = append(t.Unique, IndexDefinition{Name: name, NullsEqual: p.nullsEqual(), Columns: []string{c.Name}, Unique: true})
			t.Unique[len(t.Unique)-1].Timing = p.timingOf()
		case p.accept("storage"), p.accept("compression"):
			p.parameterValue()
		case p.is("with", "("), p.is("using", "index", "tablespace"):
			p.indexStorage()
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

// outerCollate returns the place of the next COLLATE of a column's definition that nothing encloses, or 0.
func (p *parser) outerCollate() int {
	for depth, t := 0, p.token; depth >= 0 && t.at < t.end; t = p.scan(t.end) {
		switch {
		case t.kind != word && t.kind != symbol:
		case t.text == "(", t.text == "[", t.text == "case":
			depth++
		case t.text == ")", t.text == "]", t.text == "end", t.text == "," && depth == 0:
			depth--
		case t.text == "collate" && depth == 0:
			return t.at
		}
	}
	return 0
}

func (p *parser) columnCollation() string {
	p.accept("pg_catalog", ".")
	name := p.name()
	if !collation.Exists(name) {
		p.refuse("this collation is not supported; pg_collation lists those that are")
	}
	return name
}

func (p *parser) alterTable(d *DDL) {
	d.If, d.Names = p.accept("if", "exists"), []*From{p.onlyTable()}
	a := Action{At: p.token.at}
	switch {
	case p.accept("rename", "to"):
		a.Verb, a.To = RenameTable, p.name()
	case d.Kind == "ALTER INDEX" && p.indexTuning():
		a.Verb = Tune
	case p.accept("with"):
		a.Verb = SetOptions
		if p.cqlOptions(&a.Table); a.Table.With.Order != nil || a.Table.With.CompactStorage {
			p.token.at = a.At
			p.failf("CLUSTERING ORDER and COMPACT STORAGE can be set only in CREATE TABLE")
		}
	case p.accept("rename", "constraint"):
		a.Verb, a.Column = RenameConstraint, p.name()
		p.expect("to")
		a.To = p.name()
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
	case p.accept("validate", "constraint"):
		a.Verb, a.To = ValidateConstraint, p.name()
	case p.accept("alter", "constraint"):
		a.Verb, a.To, a.Table.Foreign = AlterConstraint, p.name(), make([]ForeignKey, 1)
		p.timing(&a.Table.Foreign[0])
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
	case p.tableTuning():
		a.Verb = Tune
	default:
		p.refuseAny(lackingActions)
		p.expected("ADD, DROP, ALTER or RENAME")
	}
	return a
}

func (p *parser) addition(a *Action) {
	if p.usingIndex(a) {
		return
	}
	if p.isTableConstraint() {
		a.Verb = AddPrimaryKey
		if p.tableConstraint(&a.Table); a.Table.Unique != nil {
			a.Verb = AddUnique
		} else if a.Table.Key == nil {
			a.Verb = AddConstraint
		}
		return
	}
	p.acceptBeforeName("column")
	a.Verb, a.If = AddColumn, p.accept("if", "not", "exists")
	p.columnDefinition(&a.Table)
	a.Column = a.Table.Columns[0].Name
}

// usingIndex reads [CONSTRAINT name] {UNIQUE | PRIMARY KEY} USING INDEX index, if that comes.
func (p *parser) usingIndex(a *Action) bool {
	ahead, name := *p, ""
	if ahead.accept("constraint") {
		name = ahead.name()
	}
	isKey := ahead.accept("primary", "key", "using", "index")
	if !isKey && !ahead.accept("unique", "using", "index") {
		return false
	}
	*p = ahead
	a.Verb, a.To = AdoptIndex, p.name()
	if name = cmp.Or(name, a.To); isKey {
		a.Table.KeyName, a.Table.KeyTiming = name, p.timingOf()
	} else {
		a.Table.Unique = []IndexDefinition{{Name: name, Unique: true, Timing: p.timingOf()}}
	}
	return true
}

func (p *parser) columnAction(a *Action) {
	switch {
	case p.accept("set", "default"):
		a.Verb, a.Default = SetDefault, p.wholeExpr()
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
	case p.accept("type"), p.accept("set", "data", "type"):
		a.Verb, a.Table.Columns = SetType, []*ColumnDefinition{{At: a.At, Name: a.Column, Type: p.typeName()}}
		if p.accept("collate") {
			a.Table.Columns[0].Type.Collation = p.columnCollation()
		}
		if p.accept("using") {
			a.Default = p.wholeExpr()
		}
	case p.accept("set", "expression", "as", "("):
		a.Verb, a.Default = SetExpression, p.wholeExpr()
		p.expect(")")
	case p.accept("drop", "expression"):
		a.Verb = SetExpression
		p.accept("if", "exists")
	case p.columnTuning():
		a.Verb = Tune
	case p.is("restart"), p.is("set") && slices.Contains(identityOptions, p.peek().text):
		p.alterIdentity(a)
	default:
		p.expected("SET or DROP, then DEFAULT or NOT NULL")
	}
}
