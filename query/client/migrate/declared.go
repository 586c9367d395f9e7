package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func keyspaceKind(ctx context.Context, s *session.Session, keyspace string) (cells.KeyspaceKind, error) {
	return cells.KeyspaceKindOf(s.Exec(ctx, cells.KeyspaceKindQuery(keyspace)))
}

// selectDatabase selects all schemas of Options.Database, unless Options.Only names tables.
func (m *migration) selectDatabase(ctx context.Context, keyspaces [][][]byte) error {
	if m.o.Database == "" || len(m.o.Only) > 0 && !m.wholeDatabase {
		return nil
	}
	m.o.Only, m.wholeDatabase = nil, true
	for _, row := range keyspaces {
		kind, err := keyspaceKind(ctx, m.from, string(row[0]))
		if err != nil {
			return err
		}
		if kind.Database == m.o.Database && !dbname.IsTemporary(string(row[0])) {
			m.o.Only = append(m.o.Only, string(row[0]))
		}
	}
	if len(m.o.Only) == 0 {
		return fmt.Errorf("%w: the source has no database %s", ErrOptions, m.o.Database)
	}
	return nil
}

// keepsChecks reports whether a table's constraints are imported. Those of a plain CQL table are not: they were never
// checked against its older rows, which would be rejected.
func keepsChecks(t *cells.Table) bool {
	return t.SQL || slices.ContainsFunc(t.Columns, func(c cells.Column) bool { return c.Declared.SQLType+c.Declared.Default != "" })
}

// definition is a column as CREATE TABLE declares it. intoSQL says that CREATE SCHEMA made the target keyspace.
func (m *migration) definition(t *cells.Table, c cells.Column, intoSQL bool) string {
	d := c.Declared
	text := types.QuoteName(c.Name) + " " + c.TypeName()
	if c.Kind == cells.Static {
		text += " STATIC"
	}
	if intoSQL {
		d.SQLType = (&schema.Column{Type: c.Type, Declaration: schema.Declaration{SQLType: d.SQLType}}).InSQLSchema().SQLType
	}
	if d.SQLType != "" {
		text += " SQL TYPE " + types.QuoteString(d.SQLType)
	}
	if d.Hidden {
		text += " HIDDEN"
	}
	if d.Default != "" {
		text += " DEFAULT " + d.Default
	}
	if d.Comment != "" {
		text += " COMMENT " + types.QuoteString(d.Comment)
	}
	switch {
	case d.Checks == "":
	case keepsChecks(t):
		text += " CHECK " + d.Checks
	default:
		m.note("%s: skipped the constraint of the column %s: set it with ALTER TABLE … ALTER %[2]s CHECK %s", t, c.Name, d.Checks)
	}
	return text
}

// addColumn adds a column of the source to the target. It is null in the existing rows until they are imported again.
// So it gets no default, and if the target has rows, it cannot be NOT NULL yet.
func (m *migration) addColumn(ctx context.Context, t *cells.Table, c cells.Column, intoSQL bool) error {
	if c.Declared.Default != "" {
		m.note("%s: the column %s was added without its default %s: set it with ALTER TABLE … SET DEFAULT", t, c.Name, c.Declared.Default)
		c.Declared.Default = ""
	}
	alter := "ALTER TABLE " + t.String() + " ADD "
	_, err := m.to.Exec(ctx, alter+m.definition(t, c, intoSQL))
	if refusal, ok := errors.AsType[*wire.Error](err); !ok || refusal.Code != wire.CodeInvalid || c.Declared.Checks == "" {
		return err
	}
	checks := c.Declared.Checks
	c.Declared.Checks = ""
	if _, err = m.to.Exec(ctx, alter+m.definition(t, c, intoSQL)); err == nil {
		m.note("%s: the column %s was added without its constraint %s: after the import, set it with ALTER TABLE … "+
			"SET NOT NULL or ADD CHECK", t, c.Name, checks)
	}
	return err
}

// noteAbsentSQL reports the foreign keys, conditions, generated columns and views of a schema that the target lacks.
// The import does not create them, because it writes the rows of related tables in any order.
func (m *migration) noteAbsentSQL(ctx context.Context, k *keyspace) error {
	if !k.kind.SQL {
		return nil
	}
	describe := "DESCRIBE KEYSPACE " + types.QuoteName(k.name)
	source, err := m.from.Rows(ctx, describe)
	if err != nil {
		return err
	}
	target, err := m.to.Rows(ctx, describe)
	present := map[string]bool{}
	for _, row := range target {
		present[string(row[3])] = true
	}
	for i := 0; i < len(source) && err == nil; i++ {
		kind, name, statement := string(source[i][1]), string(source[i][2]), string(source[i][3])
		alters := func(t *cells.Table) bool {
			return strings.HasPrefix(withoutQuotes(statement), withoutQuotes("ALTER TABLE "+t.String()+" "))
		}
		wanted := kind == "constraint" && slices.ContainsFunc(k.tables, alters) ||
			kind == "view" && m.o.wants(k.name, name)
		if wanted && !present[statement] {
			m.note("%s: skipped a %s: after the import, run %s", k.name, kind, statement)
		}
	}
	return err
}

// withoutQuotes makes names comparable that CQL and SQL quote differently.
func withoutQuotes(text string) string { return strings.ReplaceAll(text, `"`, "") }
