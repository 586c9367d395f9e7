package cells

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/query/client/session"
)

// Bounds of Bring.
const (
	attempts   = 10       // at a row that others change meanwhile
	batchBytes = 16 << 10 // in one request
)

// Outcome of Bring.
type Outcome struct {
	There   bool // the row is wanted
	Changed bool
	Newer   int
}

// Bring makes a row what it should be, by what is there just now, and looks again where nobody knows whether a write was done. wanted is asked each time.
func (w *Writer) Bring(ctx context.Context, s *session.Session, here *Reader, like *Row, known int64, wanted func(context.Context) (*Row, error)) (out Outcome, err error) {
	var unknown error
	rechecked := false
	for range attempts {
		want, err := wanted(ctx)
		if err != nil {
			return out, err
		}
		have, err := here.Again(ctx, like)
		if err != nil {
			return out, err
		}
		c := w.Change(want, have, known)
		out.There, out.Changed, out.Newer = want != nil, out.Changed || len(c.Statements) > 0, c.Newer
		if len(c.Statements) > 0 {
			err = w.once(ctx, s, &c)
		}
		deletedCells := want == nil && len(c.Statements) > 0 && len(have.Cells) > 0 && !w.t.Counter
		if err == nil && deletedCells && !rechecked {
			rechecked = true // the row's marker may be newer than the cells that were deleted
			continue
		}
		if !errors.Is(err, session.ErrUnknown) {
			return out, err
		}
		unknown = err
		if want != nil {
			known = max(known, want.Newest()) // of what may have been written now
		}
	}
	return out, fmt.Errorf("a row still differs from the source after %d attempts: %w", attempts, unknown)
}

// once does what must not be done twice. What is too large for one request goes in several, in their order.
func (w *Writer) once(ctx context.Context, s *session.Session, c *Change) error {
	all := session.Write{Statements: c.Statements, Counter: w.t.Counter, Once: true, Now: c.Now}
	size := 0
	for i := range c.Statements {
		size += c.Statements[i].Size()
	}
	if size <= batchBytes && !w.t.Counter {
		return s.Write(ctx, &all)
	}
	for i := range c.Statements {
		all.Statements = c.Statements[i : i+1]
		if err := s.Write(ctx, &all); err != nil {
			return err
		}
	}
	return nil
}
