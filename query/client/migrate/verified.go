package migrate

import (
	"context"
	"time"
)

// markVerified is when the last comparison of a table began, in µs since 1970, if it found all rows equal.
const markVerified = "verified"

// verifiedAt returns when the last comparison of the table began. It returns false if there was none, or if that
// comparison left a row that differs or is undecided. REQUIRES: the table's marks are loaded, as by markedTable.
func (t *source) verifiedAt() (time.Time, bool) {
	at := t.mark(markVerified)
	return time.UnixMicro(at).UTC(), at != 0
}

// setVerified records the result of a comparison of a whole table.
func (s stateStore) setVerified(ctx context.Context, t *source, began int64, equal bool) error {
	if !equal {
		began = 0
	}
	return s.setMark(ctx, t, markVerified, began)
}

// setFilesVerified records the result of a comparison with SSTables, if the marks exist and the role may write them.
func (m *migration) setFilesVerified(ctx context.Context, t *source, began time.Time) error {
	t.target = t.ID
	err := m.state().loadMarks(ctx, t)
	if err == nil {
		err = m.state().setVerified(ctx, t, began.UnixMicro(), m.summary.ByTable[t.String()] == 0)
	}
	optional := ledger{m: m}
	return optional.tolerate(err)
}
