package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// schemaTracker follows the source's schema from pass to pass. It adds to this cluster's schema, and drops nothing.
type schemaTracker struct {
	m       *migration
	shapes  map[string]string       // of the selected tables, by name
	known   map[string]*cells.Table // the last definition of each table, also if it has been dropped since
	version []byte                  // the source's schema_version, which also covers indexes, views and options
	stale   bool                    // read has found a change for apply

	settlesBy time.Time // see maySettle
}

// schemaAgreement is how long the source's nodes may take to apply a schema change.
const schemaAgreement = 30 * time.Second

// maySettle reports whether a failure may be due to a schema change that is still spreading. Even a single node of
// Cassandra lists a new column before it accepts statements that name it.
func (s *schemaTracker) maySettle(failure error) bool {
	refusal, ok := errors.AsType[*wire.Error](failure)
	return ok && refusal.Code == wire.CodeInvalid && time.Now().Before(s.settlesBy)
}

func newSchemaTracker(m *migration) *schemaTracker {
	known := selectedTables(m.keyspaces)
	return &schemaTracker{m: m, known: known, shapes: shapesOf(known)}
}

func selectedTables(keyspaces []*keyspace) map[string]*cells.Table {
	all := map[string]*cells.Table{}
	for _, k := range keyspaces {
		for _, t := range k.tables {
			all[t.String()] = t
		}
	}
	return all
}

// shapesOf describes what the reads and writes of each table depend on.
func shapesOf(tables map[string]*cells.Table) map[string]string {
	shapes := map[string]string{}
	for name, t := range tables {
		shape := slices.Clone(t.ID)
		for _, c := range t.Columns {
			shape = fmt.Appendf(shape, " %q %v %s %q", c.Name, c.Kind, c.Type, fieldsOf(c.Type))
		}
		shapes[name] = string(shape)
	}
	return shapes
}

// fieldsOf returns the fields of all user types within a type, as TYPE.FIELD.
func fieldsOf(t *types.Type) (fields []string) {
	for i, element := range t.Elems {
		if t.Kind == types.UDT {
			fields = append(fields, t.Name+"."+t.Fields[i])
		}
		fields = append(fields, fieldsOf(element)...)
	}
	return fields
}

// read selects the source's tables again, and reports whether they have changed. It does not rely on schema_version,
// because the node that reports a version may be ahead of the node that lists the tables.
func (s *schemaTracker) read(ctx context.Context) (changed bool, err error) {
	rows, err := s.m.from.Rows(ctx, "SELECT schema_version FROM system.local")
	if err != nil || len(rows) == 0 {
		return false, fmt.Errorf("%w: system.local: %w", ErrSource, err)
	}
	if err := s.m.selected(ctx); err != nil {
		return false, err
	}
	shapes := shapesOf(selectedTables(s.m.keyspaces))
	changed = !maps.Equal(shapes, s.shapes)
	if changed {
		s.settlesBy = time.Now().Add(schemaAgreement)
	}
	s.stale = s.stale || changed || !bytes.Equal(rows[0][0], s.version)
	s.shapes, s.version = shapes, rows[0][0]
	return changed, nil
}

// apply prepares this cluster for the schema that read has found.
func (s *schemaTracker) apply(ctx context.Context) error {
	m := s.m
	if !s.stale {
		return nil
	}
	m.from.ForgetPrepared()
	m.to.ForgetPrepared()
	if m.o.Verify {
		return nil
	}
	if err := m.state().refuseFinished(ctx, m.selectedNames()); err != nil {
		return err
	}
	if err := m.makeSchema(ctx); err != nil {
		return err
	}
	tables := selectedTables(m.keyspaces)
	for _, name := range slices.Sorted(maps.Keys(s.known)) {
		old, t := s.known[name], tables[name]
		if t == nil {
			delete(m.left, name)
			m.note("%s: the source has dropped the table. It stays here until you run DROP TABLE %[1]s", name)
			continue
		}
		for _, c := range old.Columns {
			if columnNamed(t, c.Name) == nil {
				m.note("%s: the source has dropped the column %s. It stays here until you run ALTER TABLE %[1]s DROP %[2]s",
					name, types.QuoteName(c.Name))
			}
		}
		if !bytes.Equal(old.ID, t.ID) {
			if err := s.inheritWatermarks(ctx, old, t); err != nil {
				return err
			}
		}
	}
	maps.Copy(s.known, tables)
	s.stale = false
	return nil
}

// inheritWatermarks treats a recreated table like a truncated one, so that its former rows don't count as local writes.
// A later command cannot do so: another id may then mean a second source whose rows are merged into the same table.
func (s *schemaTracker) inheritWatermarks(ctx context.Context, old, t *cells.Table) error {
	here, err := cells.Tables(ctx, s.m.to, t.Keyspace, t.Name)
	if err != nil {
		return err
	}
	const columns = "target, part, run, after, newest, ended"
	rows, err := s.m.to.Rows(ctx, "SELECT "+columns+" FROM "+stateKeyspace+".parts WHERE source = ? AND target = ?",
		old.ID, here[0].ID)
	for i := 0; i < len(rows) && err == nil; i++ {
		rows[i][2] = types.AppendInt64(nil, 0) // No run has read the new table.
		err = s.m.state().write(ctx, "INSERT INTO "+stateKeyspace+".parts ("+columns+", source) VALUES (?, ?, ?, ?, ?, ?, ?)",
			append(slices.Clone(rows[i]), t.ID)...)
	}
	return err
}

func columnNamed(t *cells.Table, name string) *cells.Column {
	if i := slices.IndexFunc(t.Columns, func(c cells.Column) bool { return c.Name == name }); i >= 0 {
		return &t.Columns[i]
	}
	return nil
}

// missingSchema describes what this cluster lacks of the selected tables, by table.
func (m *migration) missingSchema(ctx context.Context) (map[string]string, error) {
	missing := map[string]string{}
	for _, k := range m.keyspaces {
		here, err := cells.Tables(ctx, m.to, k.name, "")
		if err != nil {
			return nil, err
		}
		for _, t := range k.tables {
			if i := slices.IndexFunc(here, func(o *cells.Table) bool { return o.Name == t.Name }); i < 0 {
				missing[t.String()] = "the table " + t.String()
			} else if lacks := missingColumns(t, here[i]); len(lacks) > 0 {
				missing[t.String()] = strings.Join(lacks, " and ") + " of " + t.String()
			}
		}
	}
	return missing, nil
}

func missingColumns(source, here *cells.Table) (missing []string) {
	for _, c := range source.Columns {
		own := columnNamed(here, c.Name)
		if own == nil {
			missing = append(missing, "the column "+c.Name)
			continue
		}
		fields := fieldsOf(own.Type)
		for _, field := range fieldsOf(c.Type) {
			if !slices.Contains(fields, field) {
				missing = append(missing, "the field "+field)
			}
		}
	}
	return missing
}

// requireSchema fails if this cluster lacks a selected table, one of its columns, or a field of their types.
func (m *migration) requireSchema(ctx context.Context) error {
	missing, err := m.missingSchema(ctx)
	if err != nil || len(missing) == 0 {
		return err
	}
	return fmt.Errorf("import: this cluster lacks %s. Run the import without --verify first",
		strings.Join(slices.Sorted(maps.Values(missing)), ", "))
}
