package load

import (
	"fmt"

	"github.com/nodedb/nodedb/query/formats"
)

// setAside decides about a record that looks like units, totals or a footnote, given what its conversion has made of
// it. The record is skipped only if it cannot be a row.
func (s *csvSource) setAside(rec *formats.Record, w *row, bad *Reject) (*row, *Reject, error) {
	switch a := rec.Aside; {
	case bad != nil && (a.Label == "" || bad.Value == "" || bad.Value == a.Label):
		s.rows.Skip(rec, a.Kind)
		return s.next()
	case bad != nil || !a.Doubtful:
		return w, bad, nil
	}
	return nil, w.reject("", "", fmt.Sprintf("the line looks like a %s, but could be data: "+
		"--last-line %d leaves it out, and --last-line end loads it", rec.Aside.Kind, rec.Line-1)), nil
}
