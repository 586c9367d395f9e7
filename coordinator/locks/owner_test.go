package locks

import (
	"errors"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestALocalLockIsACall(t *testing.T) {
	const mostAllocations = 3 // the grant, the claim and the queue
	s := New(&coordinator.Options{}, nil)
	o, ctx := s.NewOwner(1), t.Context()
	r := Request{Locks: []Lock{Table(&schema.Table{})}, Mode: RowExclusive, Timeout: time.Nanosecond}
	got := testing.AllocsPerRun(100, func() {
		if _, err := o.Acquire(ctx, r); err != nil || o.Check() != nil {
			t.Fatal(err)
		}
		o.ReleaseAfter(0)
	})
	if got > mostAllocations {
		t.Errorf("%v allocations, want at most %d", got, mostAllocations)
	}

	s.table.try(&claimRequest{ID: s.newID(), Mode: AccessExclusive, Names: []string{r.Locks[0].name}})
	if _, err := o.Acquire(ctx, r); !errors.Is(err, ErrTimeout) || len(s.table.claims) != 1 {
		t.Errorf("a lock that is taken: %v, and %d claims are left", err, len(s.table.claims))
	}
}
