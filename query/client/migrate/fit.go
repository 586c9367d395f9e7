package migrate

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/types"
)

// fileColumn says where the cells of an SSTable's column go.
type fileColumn struct {
	index   int   // in the table's columns, or one of the constants below
	dropped int64 // cells up to this timestamp were dropped with an earlier column of the same name
}

const (
	droppedColumn = -1
	markerColumn  = -2 // the hidden column of a compact table that has only a primary key: its cell marks the row
)

var dropInSchema = regexp.MustCompile(`(?m)^ALTER TABLE \S+ DROP (` + namePattern + `) USING TIMESTAMP (\d+)`)

// drops returns when each dropped column was dropped.
func (s *snapshot) drops() map[string]int64 {
	times := map[string]int64{}
	for _, drop := range dropInSchema.FindAllStringSubmatch(s.schema, -1) {
		times[unquoted.Replace(drop[1])], _ = strconv.ParseInt(drop[2], 10, 64)
	}
	return times
}

// merge opens the snapshot's files. It fails unless all of them fit the table.
func (s *snapshot) merge(t *cells.Table) (*merger, error) {
	g, drops := &merger{t: t}, s.drops()
	userType := func(c sstable.Column) *types.Type {
		if i := columnIndex(t, c.Name); i >= 0 && alike(c.Type, t.Columns[i].Type) {
			return t.Columns[i].Type
		}
		return c.Type
	}
	for _, name := range s.files {
		opened, err := sstable.Open(name, userType)
		if err == nil {
			f := &file{File: opened}
			g.all = append(g.all, f)
			if err = f.fit(t, drops); err == nil {
				err = g.nextPartition(f)
			}
		}
		if err != nil {
			g.close()
			return nil, err
		}
	}
	return g, nil
}

func columnIndex(t *cells.Table, name string) int {
	return slices.IndexFunc(t.Columns, func(c cells.Column) bool { return c.Name == name })
}

// fit finds the file's columns in the table, and refuses a file of another table.
func (f *file) fit(t *cells.Table, drops map[string]int64) (err error) {
	clustering, regular, staticKind := f.Clustering, f.Regular, cells.Static
	if len(clustering) == 1 && len(t.Key(true)) == len(t.Key(false)) && (len(f.Statics) > 0 || len(regular) == 0) {
		clustering, regular, staticKind = nil, nil, cells.Regular // COMPACT STORAGE keeps the only row as statics
	}
	fits := func(a *types.Type, c cells.Column) bool { return alike(a, c.Type) }
	if len(f.KeyTypes()) != len(t.Key(false)) || !slices.EqualFunc(slices.Concat(f.KeyTypes(), clustering), t.Key(true), fits) {
		return fmt.Errorf("%s has a different primary key from %s", f.Name(), t)
	}
	if f.statics, err = f.place(t, f.Statics, staticKind, drops); err == nil {
		f.regular, err = f.place(t, regular, cells.Regular, drops)
	}
	return err
}

func (f *file) place(t *cells.Table, columns []sstable.Column, kind cells.Kind, drops map[string]int64) (all []fileColumn, _ error) {
	for _, c := range columns {
		until, dropped := drops[c.Name]
		if !dropped {
			until = sstable.None
		}
		i := columnIndex(t, c.Name)
		switch {
		case i >= 0 && t.Columns[i].Kind == kind && alike(c.Type, t.Columns[i].Type) &&
			c.Type.IsMultiCell() == t.Columns[i].Type.IsMultiCell():
		case dropped:
			i = droppedColumn
		case c.Type.Kind == types.Custom && strings.HasSuffix(c.Type.Name, "EmptyType"):
			i = markerColumn
		default:
			return nil, fmt.Errorf("%s has a column %s %s that %s lacks: add it with ALTER TABLE, or drop "+
				"the table and import again",
				f.Name(), c.Name, c.Type, t)
		}
		all = append(all, fileColumn{index: i, dropped: until})
	}
	return all, nil
}

// widenings are the changes of a column's type that Cassandra 3 allowed, besides those to blob. They keep the bytes.
var widenings = map[types.Kind][]types.Kind{
	types.Ascii:     {types.Varchar},
	types.Int:       {types.Varint, types.Date},
	types.Bigint:    {types.Varint, types.Timestamp, types.Time},
	types.Timestamp: {types.Varint, types.Bigint},
	types.Timeuuid:  {types.UUID},
}

// alike reports whether a file's values are values of the table's type. It ignores the names of user types, and the
// fields that one has gained since.
func alike(file, table *types.Type) bool {
	if file.Kind == types.Timestamp && table.IsMicros() { // the same bytes would be a time in 1970
		return false
	}
	if table.Kind == types.Blob && file.Kind != types.Counter || slices.Contains(widenings[file.Kind], table.Kind) {
		return true
	}
	record := func(t *types.Type) bool { return t.Kind == types.UDT || t.Kind == types.Tuple }
	if file.Kind != table.Kind && (!record(file) || !record(table)) {
		return false
	}
	return file.Dim == table.Dim && len(file.Elems) <= len(table.Elems) && slices.EqualFunc(file.Elems, table.Elems[:len(file.Elems)], alike)
}
