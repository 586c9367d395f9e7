package migrate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Refresh writes the rows of a folder's SSTables into a table that exists. Nothing is written unless all files fit it.
func Refresh(ctx context.Context, to session.Options, keyspace, table, folder string) (_ Summary, err error) {
	m, s := &migration{o: &Options{}}, &snapshot{keyspace: keyspace, table: table}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return m.summary, fmt.Errorf("no SSTables to load: %w", err)
	}
	for _, e := range entries {
		if _, ok := sstable.Named(e.Name()); ok {
			s.files = append(s.files, filepath.Join(folder, e.Name()))
		}
	}
	if len(s.files) == 0 {
		return m.summary, fmt.Errorf("no SSTables to load: %s has no *-Data.db", folder)
	}
	if text, err := os.ReadFile(filepath.Join(folder, "schema.cql")); err == nil { // it tells which columns were dropped, and when
		s.schema = string(text)
	}
	to.Consistency = localQuorum
	if m.to, err = session.Open(ctx, to); err != nil {
		return m.summary, err
	}
	defer m.to.Close()
	tables, err := cells.Tables(ctx, m.to, keyspace, table)
	for i := 0; i < len(s.files) && err == nil; i++ {
		err = s.fits(s.files[i], tables[0])
	}
	if err == nil {
		err = m.writeFiles(ctx, s)
	}
	if m.count(); err == nil && m.summary.Tables == 0 {
		err = fmt.Errorf("%s.%s has counters already, which the files would replace: nodedb import --counters does that", keyspace, table)
	}
	return m.summary, err
}

// fits refuses a file of another table, which is all that can be told of it: it has no name.
func (s *snapshot) fits(name string, t *cells.Table) error {
	f, err := sstable.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	key := []*types.Type{f.Key}
	if len(t.Key(false)) > 1 {
		key = f.Key.Elems
	}
	if len(key) != len(t.Key(false)) || !slices.EqualFunc(slices.Concat(key, f.Clustering), t.Key(true), func(a *types.Type, c cells.Column) bool { return alike(a, c.Type) }) {
		return fmt.Errorf("%s has another primary key than %s", name, t)
	}
	drops := dropInSchema.FindAllStringSubmatch(s.schema, -1)
	for _, c := range slices.Concat(f.Statics, f.Regular) {
		there := slices.ContainsFunc(t.Columns, func(o cells.Column) bool { return o.Name == c.Name && alike(c.Type, o.Type) })
		if !there && !slices.ContainsFunc(drops, func(drop []string) bool { return unquoted.Replace(drop[1]) == c.Name }) {
			return fmt.Errorf("%s has a column %s %s, and %s has not", name, c.Name, c.Type, t)
		}
	}
	return nil
}

// alike leaves out the names of user types, and the fields that one has gained since.
func alike(file, table *types.Type) bool {
	return file.Kind == table.Kind && len(file.Elems) <= len(table.Elems) && slices.EqualFunc(file.Elems, table.Elems[:len(file.Elems)], alike)
}
