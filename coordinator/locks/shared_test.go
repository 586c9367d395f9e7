package locks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestOldConflictsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Service
		s.NoteConflict(1)
		time.Sleep(sharedFor / 2)
		s.NoteConflict(2)
		time.Sleep(sharedFor / 2)
		s.NoteConflict(3)
		if _, kept := s.shared.Load(row.StorageID(1)); kept || !s.Shared(2) || !s.Shared(3) {
			t.Errorf("the old conflict is kept: %v; the recent ones count: %v, %v", kept, s.Shared(2), s.Shared(3))
		}
	})
}
