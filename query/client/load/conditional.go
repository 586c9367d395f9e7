package load

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Rows that are meant to be new are written with IF NOT EXISTS. They are those of a database, and those with a generated
// key: another client can insert a number of its own, and a default such as current_date repeats.

var (
	errKeyExists = wire.Errorf(wire.CodeInvalid, "the table already has a row with this primary key; --overwrite replaces it")
	errKeyTaken  = wire.Errorf(wire.CodeInvalid, "the table already has a row with the primary key that was generated "+
		"for this row: load the row again, or add the key's columns to the file")
)

func (l *loader) generatesKeys() bool { return len(l.key.markers) > 0 || l.drawsKey }

// keepsRows reports whether the table refuses the file's keys if it has them, as a database's does in COPY.
func (l *loader) keepsRows() bool {
	return l.strict && l.transactional && !l.o.Overwrite && !l.o.Create && !l.generatesKeys()
}

// keyMayExist reports whether a stored row can have a generated key. The points of a series table have no conditions.
func (l *loader) keyMayExist() bool {
	isRandom := func(marker int) bool {
		kind := l.stmt.types[marker].Kind
		return (kind == types.UUID || kind == types.Timeuuid) && strings.Contains(l.defaults[l.stmt.columns[marker].name], "()")
	}
	return len(l.key.markers) > 0 && !l.series && !slices.ContainsFunc(l.key.markers, isRandom)
}

// outcome returns nil if a response says that the table has the rows that a job has sent.
func (s *statement) outcome(j *job, r *wire.Response) error {
	if s.exists == nil {
		return r.Err()
	}
	res, err := r.Result(nil)
	if err != nil {
		return err
	}
	stored, err := res.All()
	switch {
	case err != nil:
		return err
	case len(stored) > 0 && string(stored[0][0]) == "\x01":
		return nil
	case j.repeated && len(stored) == 1 && len(j.part) == 1 && s.isStored(j.part[0], res.Columns, stored[0]):
		return nil // An earlier attempt or run has written the row.
	}
	return s.exists
}

// isStored reports whether a stored row has the regular values of a row of the file, as their columns keep them.
func (s *statement) isStored(w *row, columns []wire.Column, stored [][]byte) bool {
	for marker, c := range s.columns {
		if c.kind != "regular" || w.null[marker] != w.unset[marker] { // The file lacks the value.
			continue
		}
		at := slices.IndexFunc(columns, func(o wire.Column) bool { return o.Name == c.name })
		declared := schema.Column{Type: s.types[marker].DeclaredAs(c.sqlType), SQLType: c.sqlType}
		value, err := declared.Fit(w.values[marker])
		if at < 0 || err != nil || !equal(&declared, value, stored[at]) {
			return false
		}
	}
	return true
}

func equal(c *schema.Column, a, b []byte) bool {
	if c.SQLType != "jsonb" || a == nil || b == nil {
		return c.Type.Compare(a, b) == 0
	}
	x, errA := jsontree.Parse(string(a))
	y, errB := jsontree.Parse(string(b))
	return errA == nil && errB == nil && jsontree.Compare(x, y) == 0
}
