package load

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/formats"
)

// optionalColumn has a DEFAULT, and a JSON object may lack it. The INSERT names the column for all objects, so no node
// applies the default. The loader does that for a row with a generated key. Any other row may exist, and keeps its value.
type optionalColumn struct {
	marker  int
	lacking int64 // the rows that got no default
}

func (c optionalColumn) isIn(w *row) bool { return !w.unset[c.marker] || w.null[c.marker] }

func (l *loader) findOptional() {
	if l.file.Format != formats.NDJSON || l.apart != nil && l.apart.takesAll() {
		return
	}
	for marker, c := range l.stmt.columns {
		if c.kind == "regular" && l.defaults[c.name] != "" {
			l.optional = append(l.optional, optionalColumn{marker: marker})
		}
	}
}

// fillOptional gives new rows the defaults of the columns that they lack.
func (l *loader) fillOptional(ctx context.Context, rows []*row) error {
	for _, c := range l.optional {
		if err := l.generate(ctx, slices.DeleteFunc(slices.Clone(rows), c.isIn), c.marker); err != nil {
			return err
		}
	}
	return nil
}

func (l *loader) countLacking(w *row) {
	for i, c := range l.optional {
		if !c.isIn(w) {
			l.optional[i].lacking++
		}
	}
}

func (l *loader) reportDefaults() (notes []string) {
	for _, c := range l.optional {
		if c.lacking > 0 {
			notes = append(notes, fmt.Sprintf("%s: not written in %s without this member; to write its DEFAULT, "+
				"load only those objects, and name their members with --columns",
				l.stmt.columns[c.marker].name, formats.Counted(c.lacking, "object")))
		}
	}
	return notes
}
