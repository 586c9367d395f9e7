package migrate

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Cassandra leaves a user type out of schema.cql if the table only uses it inside a collection or a tuple. The headers
// of the SSTables spell out every type, so the missing definitions are taken from there.

var typeInSchema = regexp.MustCompile(`^CREATE (?i:TYPE) IF NOT EXISTS (?:(?:` + namePattern + `)\.)?(` + namePattern + `)`)

// learnTypes remembers the user types of an SSTable's header.
func (s *snapshot) learnTypes(h *sstable.Header) {
	all, drops := slices.Concat(h.KeyTypes(), h.Clustering), s.drops()
	for _, c := range slices.Concat(h.Statics, h.Regular) {
		if _, dropped := drops[c.Name]; !dropped {
			all = append(all, c.Type)
		}
	}
	for ; len(all) > 0; all = all[1:] {
		t := all[0]
		if all = append(all, t.Elems...); t.Kind == types.UDT {
			s.userTypes = append(s.userTypes, t)
		}
	}
}

// makeKeyspaceFromFiles creates a keyspace and the user types of all its snapshots.
func (m *migration) makeKeyspaceFromFiles(ctx context.Context, name string, all []*snapshot) error {
	if err := m.makeKeyspace(ctx, &keyspace{name: name, kind: cells.KeyspaceKind{Automatic: true}}); err != nil {
		return err
	}
	statements, inHeaders := map[string]string{}, map[string]*types.Type{}
	for _, s := range all {
		if s.keyspace != name {
			continue
		}
		for _, cql := range schemaStatements(s.schema) {
			if found := typeInSchema.FindStringSubmatch(cql); found != nil {
				statements[unquoted.Replace(found[1])] = cql
			}
		}
		for _, t := range s.userTypes {
			if other := inHeaders[t.Name]; other == nil || len(t.Fields) > len(other.Fields) { // ALTER TYPE only adds
				inHeaders[t.Name] = t
			}
		}
	}
	for _, typeName := range slices.Sorted(maps.Keys(inHeaders)) {
		if statements[typeName] == "" {
			statements[typeName] = createType(name, inHeaders[typeName])
			m.note("%s: no schema.cql defines the type %s, so it is taken from the SSTables. "+
				"They don't show later changes by ALTER TYPE", name, typeName)
		}
	}
	return m.createTypes(ctx, name, statements)
}

func createType(keyspace string, t *types.Type) string {
	var fields []string
	for i, field := range t.Fields {
		fields = append(fields, types.QuoteName(field)+" "+t.Elems[i].Freeze().String())
	}
	return "CREATE TYPE IF NOT EXISTS " + types.QuoteName(keyspace) + "." + types.QuoteName(t.Name) + " (" + strings.Join(fields, ", ") + ")"
}

// createTypes runs the statements, by type name, in rounds: a type is refused until those that it contains exist.
func (m *migration) createTypes(ctx context.Context, keyspace string, statements map[string]string) error {
	for len(statements) > 0 {
		var refusal error
		before := len(statements)
		for _, name := range slices.Sorted(maps.Keys(statements)) {
			if _, err := m.to.Exec(ctx, statements[name]); err == nil {
				delete(statements, name)
			} else if refusal = fmt.Errorf("%w: the type %s.%s: %w%s", ErrSchema, keyspace, name, err, typeHint(err)); session.Passing(err) {
				return refusal
			}
		}
		if len(statements) == before {
			return refusal
		}
	}
	return nil
}

// typeHint is the way out of a refusal, if that is about a type which neither schema.cql nor an SSTable defines.
func typeHint(refusal error) string {
	if !strings.Contains(refusal.Error(), "Unknown type") {
		return ""
	}
	return ". The snapshot does not define it: create it as DESCRIBE TYPE shows it in the source, and import again"
}
