package ddl

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// CheckingRows returns a plan of CQL as it is, unless it adds a NOT NULL column to a table of a schema or database. That
// becomes a script, which fails as SQL's ADD COLUMN does if the table has rows. CQL's other constraints allow null.
func CheckingRows(p *plan.Plan, s *plan.Schema, keyspace string) (*plan.Plan, error) {
	change, ok := p.Body.(*plan.Change)
	if !ok || change.Op != schema.AlterTable || len(change.Columns) == 0 {
		return p, nil
	}
	if t, ok := s.Catalog.Table(change.Keyspace, change.Name); !ok || !dialect.Constraints.On(t) {
		return p, nil
	}
	parsed, err := cql.Parse(p.Text)
	if err != nil {
		return nil, err
	}
	alter, ok := parsed.Statement.(*cql.AlterTable)
	if !ok || !slices.ContainsFunc(alter.Add, isRequired) {
		return p, nil
	}
	alter.Table.Keyspace = change.Keyspace
	d := &syntax.DDL{Kind: "ALTER TABLE", Names: []*syntax.From{{Name: change.Name}}, If: alter.IfExists}
	d.Actions = []syntax.Action{{Verb: syntax.SetNotNull}} // for its locks
	checking, err := Prepare(p.Text, d, s, keyspace)
	if err != nil {
		return nil, err
	}
	checking.Body.(*Statement).adds, checking.Tables[0].Keyspace = alter, change.Keyspace
	return checking, nil
}

func isRequired(d cql.ColumnDef) bool {
	return slices.ContainsFunc(d.Checks, func(k cql.Check) bool { return k.Of == schema.Mandatory })
}

// addRequired builds the script of CheckingRows.
func (s *script) addRequired() error {
	t, err := s.table(s.adds.Table.Keyspace, s.adds.Table.Name, s.If)
	if t == nil {
		return err
	}
	if err := cmp.Or(s.need(t, schema.MayAlter), s.requireDraftFor(t)); err != nil {
		return err
	}
	var added []string
	var required *cql.ColumnDef
	for i, d := range s.adds.Add {
		if _, exists := t.Column(d.Name.Name); exists {
			continue
		}
		if added = append(added, d.Name.Name); isRequired(d) {
			required = &s.adds.Add[i]
		}
	}
	if required == nil {
		return s.addCQL(s.adds)
	}
	if err := s.need(t, schema.MaySelect); err != nil {
		return err
	}
	var rows int64
	from := nameOf(t)
	scan := func(level consistency.Level) (err error) {
		rows, err = s.rows.count("SELECT count(*) FROM (SELECT 1 FROM "+from+" LIMIT 1) AS q", level)
		return err
	}
	check := func(err error) error {
		if err == nil && rows > 0 {
			return s.errorf(sqlstate.NotNullViolation, "column %s of table %s would be null in its rows: add the column "+
				"with a DEFAULT in SQL, or without NOT NULL", required.Name.Name, t.FullName())
		}
		return err
	}
	s.addWork(func() error { return check(scan(consistency.Quorum)) })
	if err := s.addCQL(s.adds); err != nil {
		return err
	}
	s.undoneBy(alterPlan(t, schema.Change{Dropped: added}))
	s.guard.watch(s, t)
	s.addFence(t)
	s.addWork(func() error { // Rows that were written since then have a value.
		from += " WHERE " + quote(required.Name.Name) + " IS NULL"
		return check(columnChange{script: s, table: t}.scanFenced(scan))
	})
	return nil
}
