package load

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A row with a generated key is meant to be new. But the table may have that key: another client can insert a number
// of its own, and a default such as current_date repeats. So these rows are written with IF NOT EXISTS.

var errKeyTaken = wire.Errorf(wire.CodeInvalid, "the table already has a row with the primary key that was generated "+
	"for this row: load the row again, or add the key's columns to the file")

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
	if !s.conditional {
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
		return nil // An earlier attempt has written the row.
	case j.repeated:
		return wire.Errorf(wire.CodeInvalid, "the table has a row with the primary key that was generated for this row, "+
			"perhaps from an attempt whose response was lost: look for the row before you load it again")
	}
	return errKeyTaken
}

// isStored reports whether a stored row has the regular values of a row of the file.
func (s *statement) isStored(w *row, columns []wire.Column, stored [][]byte) bool {
	for marker, c := range s.columns {
		at := slices.IndexFunc(columns, func(o wire.Column) bool { return o.Name == c.name })
		given := c.kind == "regular" && (!w.unset[marker] || w.null[marker])
		if given && (at < 0 || s.types[marker].Compare(w.values[marker], stored[at]) != 0) {
			return false
		}
	}
	return true
}
