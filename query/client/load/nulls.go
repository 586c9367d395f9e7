package load

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/formats"
)

// This file makes each line a whole row. See "Whole rows" in DESIGN.md.

// emptyCheckTimeout bounds the search for a table's first row, which may lie behind many tombstones.
const emptyCheckTimeout = time.Second

// isEmpty reports whether the table is known to have no rows. A role may load without the permission to read.
func (l *loader) isEmpty(ctx context.Context, conn Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, emptyCheckTimeout)
	defer cancel()
	query := "SELECT " + quote(l.stmt.columns[0].name) + " FROM " + quote(l.keyspace) + "." + quote(l.table) + " LIMIT 1"
	rows, err := queryRows(ctx, conn, l.o.Consistency, query)
	return err == nil && len(rows) == 0
}

// addsOnly reports whether no line of the file can replace a row.
func (l *loader) addsOnly() bool {
	return l.keepsRows() || l.drawsKey || len(l.key.markers) > 0 && !l.series
}

// meetsRows reports whether a line may replace a row that is older than its file.
func (l *loader) meetsRows() bool { return (!l.empty || l.index > 0) && !l.addsOnly() }

// bindNulls has a row's nulls written, unless the row must be new. A table that was empty may have got rows since.
func (l *loader) bindNulls(w *row) {
	if l.o.SkipNulls {
		return
	}
	newRow := l.addsOnly() || l.made != nil && l.made.number != ""
	for i, null := range w.null {
		if kind := l.stmt.columns[i].kind; null && w.unset[i] && (kind == "regular" && !newRow || kind == "static") {
			w.set(i, nil)
		}
	}
}

// anyMember reports whether some object has a member that matches. The source reports errors when it reads the objects.
func anyMember(objects *formats.Objects, matches func(name string) bool) bool {
	for {
		raw, _, _, err := objects.Next()
		if err != nil {
			return false
		}
		var members map[string]json.RawMessage
		_ = json.Unmarshal(raw, &members) // A malformed line has none.
		for name := range members {
			if matches(name) {
				return true
			}
		}
	}
}

// findMembers learns which columns a JSON file has. It reads ahead unless all rows must be new.
func (l *loader) findMembers() error {
	source, ok := l.source.(*jsonSource)
	if !ok || l.o.SkipNulls && !l.addsOnly() {
		return nil
	}
	for marker, c := range l.stmt.columns {
		l.members = append(l.members, c.isKey() || len(l.o.Columns) > 0 || slices.Contains(l.from.Members, c.name))
		if c.kind == "regular" && l.defaults[c.name] != "" && (l.apart == nil || !l.apart.takesAll()) {
			l.optional, l.members[marker] = append(l.optional, marker), true
		}
	}
	if l.addsOnly() {
		return nil
	}
	objects, done, err := l.file.ObjectsAhead()
	if err != nil {
		return explain(err)
	}
	defer done()
	anyMember(objects, func(name string) bool {
		if marker := source.find(name); marker >= 0 {
			l.members[marker] = true
		}
		return !slices.Contains(l.members, false)
	})
	return nil
}

// completeObject makes null what an object lacks and others have. It fails for a member that comes too late in a pipe.
func (l *loader) completeObject(w *row) error {
	for marker, known := range l.members {
		given := !w.unset[marker] || w.null[marker]
		switch {
		case given && !known && l.meetsRows():
			return fmt.Errorf("the first objects lack the member %s, so their rows have kept its old values: "+
				"name all members with --columns, or pass --skip-nulls", l.stmt.columns[marker].name)
		case given:
			l.members[marker] = true
		case known && !l.stmt.columns[marker].isKey() && !slices.Contains(l.optional, marker):
			w.null[marker] = true
		}
	}
	return nil
}
