package ddl

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// ADD PRIMARY KEY plans a query after it has copied the rows, which may take long.
func TestWorkOnRowsIsNotPlanningTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meter := budget.NewMeter(t.Context(), nil)
		meter.Watch(t.Context())
		s := &script{engine: lockless{}, schema: &plan.Schema{Memory: meter}}
		s.addWork(meter.Check)
		s.addWork(func() error {
			time.Sleep(2 * budget.MaxPlanning) // in virtual time
			return meter.Check()
		})
		if err := s.run(); err != nil {
			t.Error(err)
		}
	})
}

// lockless is an engine that has nothing to lock.
type lockless struct{ Engine }

func (lockless) TakeLocks(context.Context, Locks) error { return nil }

func (lockless) LocksTaken() int64 { return 0 }
