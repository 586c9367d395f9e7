package cells

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MarkerSelectors returns the selectors of a row's own write time and TTL, or nil if a server lacks them.
func MarkerSelectors(ctx context.Context, s *session.Session, t *Table) ([]string, error) {
	key := types.QuoteName(t.Columns[0].Name)
	written, ttl := "system.row_writetime("+key+")", "system.row_ttl("+key+")"
	switch _, err := s.Prepare(ctx, "SELECT "+written+" FROM "+t.String()); {
	case err == nil:
		return []string{written, ttl}, nil
	case session.Passing(err):
		return nil, err
	}
	return nil, nil
}

// ReadMarkers makes the reader ask for the rows' markers, if its servers reveal them.
func (r *Reader) ReadMarkers(ctx context.Context) error {
	if r.t.Counter {
		return nil
	}
	selectors, err := MarkerSelectors(ctx, r.s, r.t)
	if r.markers = selectors != nil; r.markers {
		r.fields += ", " + strings.Join(selectors, ", ")
	}
	return err
}

// markerOf decodes the values of MarkerSelectors, which were read in a second.
func markerOf(written, ttl []byte, read int64) Marker {
	return Marker{Known: true, There: written != nil,
		Time: at(Times(nil, false, written), 0), End: at(endsOf(nil, false, ttl, read), 0)}
}

// Adopt turns the marker that was read from an import's source into the one to write.
// A row without values keeps only its lifetime. Its inferred deletions are stamped with the watermark, so it must be too.
func (w *Writer) Adopt(r *Row) {
	m := r.Marker
	r.Marker, m.Untimed = Marker{}, len(r.Cells) == 0
	if m.Known {
		w.Mark(r, m)
	}
}

const never = math.MaxInt64

// expiryWith returns the second at which the row would disappear if it had a marker.
func (r *Row) expiryWith(m Marker) (last int64) {
	if m.There && m.End == 0 {
		return never
	}
	for i := range r.Cells {
		if r.Cells[i].End == 0 {
			return never
		}
		last = max(last, r.Cells[i].End)
	}
	return max(last, m.End)
}

// sameLifetime reports whether want would live as long with the marker of have, as far as both markers are known.
func (w *Writer) sameLifetime(want, have *Row) bool {
	if !want.Marker.Known || !have.Marker.Known {
		return true
	}
	a, b := want.expiryWith(want.Marker), want.expiryWith(have.Marker)
	return max(a-b, b-a) <= w.Slack
}

// fixLifetime reports whether the marker of want has to be written. It deletes a marker that outlives the wanted row.
func (w *Writer) fixLifetime(c *Change, want, have *Row, known int64) (write bool) {
	old := have.Marker
	wouldBeDeleted := func(cell Cell) bool { return cell.Time <= old.Time }
	switch {
	case w.sameLifetime(want, have):
	case want.Marker.There && (!old.There || old.Time <= want.Marker.Time):
		return true
	case !want.Marker.There && old.Time <= known && !slices.ContainsFunc(want.Cells, wouldBeDeleted):
		w.Delete(c, have, old.Time)
	default:
		c.Newer = max(c.Newer, 1)
	}
	return false
}

func (r *Row) expiryText() string {
	if end := r.expiryWith(r.Marker); end != never {
		return time.Unix(end, 0).UTC().Format(time.RFC3339)
	}
	return "never"
}
