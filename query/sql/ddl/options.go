package ddl

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has a table's options, and the defaults that a schema and a session add to them. The options are passed on
// as they were parsed: CQL's planner gives them their meaning.

// Spelling is the language in which a statement's table options are written.
type Spelling uint8

// The spellings.
const (
	NoOptions Spelling = iota
	PostgreSQLOptions
	CQLOptions
)

// SpellingOf returns the spelling of a statement's table options. One storage parameter makes it PostgreSQL's.
func SpellingOf(d *syntax.DDL) Spelling {
	with := d.With()
	switch {
	case slices.ContainsFunc(with.Options, func(p cql.Property) bool { return p.Spelling != cql.AsProperty }):
		return PostgreSQLOptions
	case len(with.Options)+len(with.Order) == 0 && !with.CompactStorage:
		return NoOptions
	case d.Table != nil && isOrderedOfSQL(with):
		return NoOptions
	}
	return CQLOptions
}

// onlyInDescriptions is an option that DESCRIBE always prints, and that people don't write.
const onlyInDescriptions = "additional_write_policy"

// isOrderedOfSQL recognises WITH ordered = …, which applications add to PostgreSQL's CREATE TABLE.
func isOrderedOfSQL(with cql.With) bool {
	others := []string{onlyInDescriptions, "series", schema.OptionTransactionalMode}
	return with.Has(schema.OptionOrdered) && !slices.ContainsFunc(others, with.Has)
}

// checkOptionNames refuses an unknown option, as the language of its spelling does.
func checkOptionNames(d *syntax.DDL, text string) error {
	for _, p := range d.With().Options {
		if plan.KnownOption(p) {
			continue
		}
		bad := &syntax.Error{Source: text, At: p.Offset}
		if p.Spelling == cql.AsProperty {
			bad.Message = "Unknown property '" + p.Name + "'"
			return wire.From(wire.CodeSyntax, bad)
		}
		bad.Message = "storage parameter " + p.Name + " is not supported: remove it. DESCRIBE TABLE lists the options of a table"
		return wire.Errorf(wire.CodeInvalid, "%v", bad).WithState(sqlstate.FeatureNotSupported)
	}
	return nil
}

// setOptions adds the ALTER TABLE that sets or resets options.
func (s *script) setOptions(t *schema.Table, with cql.With) error {
	p, err := planCQL(build.SetOptions(build.NameOf(t), with.Options...), s.schema)
	if err != nil {
		return s.placed(err)
	}
	if len(p.Body.(*plan.Change).Options) == 0 { // they are all ignored
		return nil
	}
	return s.add(p)
}

// preview returns the table that a CREATE TABLE would make.
func (n newTable) preview(create *cql.CreateTable) (*schema.Table, error) {
	p, err := planCQL(create, n.script.schema)
	if err != nil {
		return nil, n.script.placed(err)
	}
	if err := n.script.engine.Allow(p); err != nil {
		return nil, err
	}
	change := p.Body.(*plan.Change)
	next, err := applied(n.script.schema.Catalog, change)
	if err != nil {
		return nil, n.script.placed(err)
	}
	t, _ := next.Table(change.Keyspace, change.Name)
	return t, nil
}

const overwrites = "an INSERT of an existing key overwrites the row"

// transactionalByDefault reports whether a new table becomes transactional because it is in a schema. t is the table
// as its own options make it. If those rule it out, a notice says so.
func (n newTable) transactionalByDefault(t *schema.Table, with cql.With) bool {
	switch refusal := t.Supports(schema.TraitTransactional); {
	case !dialect.Transactional.In(n.keyspace) || with.Has(schema.OptionTransactionalMode):
	case refusal != nil && (t.IsCounter() || t.HiddenKey() != nil): // no INSERT names a key
	case refusal != nil:
		n.script.notice("table %s is not transactional, so "+overwrites+". %v", t.Name, refusal)
	default:
		return true
	}
	return false
}

// MakeTransactional applies dialect.Transactional to CQL's plan of a statement. DESCRIBE's output lists all options of its
// table, so that table stays as it was, with a notice.
func MakeTransactional(p *plan.Plan, catalog *schema.Catalog) {
	change, ok := p.Body.(*plan.Change)
	if !ok || change.Op != schema.CreateTable || change.Options[schema.OptionTransactionalMode] != "" ||
		!dialect.Transactional.In(catalog.Keyspaces[change.Keyspace]) {
		return
	}
	if _, exists := catalog.Table(change.Keyspace, change.Name); exists {
		return
	}
	next, err := applied(catalog, change)
	if err != nil { // running the plan reports it
		return
	}
	switch t, ok := next.Table(change.Keyspace, change.Name); {
	case !ok || t.Transactional() || t.Supports(schema.TraitTransactional) != nil:
	case change.Options[onlyInDescriptions] != "":
		p.Warn(plan.WarnAlone, "table "+t.Name+" is not transactional, as in the description that it is made from: "+
			overwrites+". To change that, use ALTER TABLE … SET ("+schema.OptionTransactionalMode+" = '"+schema.ModeMixedReads+"')")
	default:
		options := map[string]string{schema.OptionTransactionalMode: schema.ModeMixedReads}
		maps.Copy(options, change.Options)
		change.Options = options
		planKeyIndex(change, next.Keyspaces[change.Keyspace], t)
	}
}

// planKeyIndex is addKeyIndex for CQL's plan of a table. k has that table already.
func planKeyIndex(change *plan.Change, k *schema.Keyspace, t *schema.Table) {
	if !dialect.StrictWrites.In(k) || !schema.NeedsKeyIndex(t.PartitionKey) {
		return
	}
	if change.More.Txn == nil {
		change.More.Txn = &schema.TxnChange{}
	}
	index := schema.UniqueDef{Name: keyIndexName(k, t.Name), Columns: build.Names(t.Key()), Constraint: true}
	change.More.Txn.Unique = append(change.More.Txn.Unique, index)
}

// isDataDirectory reports whether the name of a tablespace stands for a node's data directory.
func isDataDirectory(name string) bool {
	return name == "" || name == "pg_default" || name == schema.DefaultTablespace
}

// placement returns a new table's options with its TABLESPACE. The data directory requires no option.
func (n newTable) placement() (cql.With, error) {
	with := n.def.With
	switch name := n.def.Tablespace; {
	case isDataDirectory(name):
		return with, nil
	case with.Has(schema.OptionTablespace):
		return with, n.script.errorf(sqlstate.SyntaxError, "the tablespace is specified twice: remove TABLESPACE, or the option")
	default:
		return with.Plus(schema.OptionTablespace, name), nil
	}
}

// defaultTablespace returns the session's tablespace for new tables, or "" for the data directory.
func (n newTable) defaultTablespace() string {
	if name, _ := n.script.schema.Settings.Get(settings.DefaultTablespace); !isDataDirectory(name) {
		return name
	}
	return ""
}

// takesDefaultTablespace reports whether a new table goes to the session's tablespace. A memory table has no files.
func (n newTable) takesDefaultTablespace(t *schema.Table, with cql.With) bool {
	named := n.def.Tablespace != "" || with.Has(schema.OptionTablespace)
	return n.defaultTablespace() != "" && !named && !t.Has(schema.TraitMemory)
}

func (s *script) setTablespace(t *schema.Table, name string) error {
	if isDataDirectory(name) {
		if current, _ := t.Options.Tablespace(); current == "" {
			return nil
		}
		name = schema.DefaultTablespace
	}
	return s.setOptions(t, cql.With{}.Plus(schema.OptionTablespace, name))
}
