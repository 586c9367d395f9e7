package locks

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
)

func TestAdvisoryLocksOfANodeAreLimited(t *testing.T) {
	s := New(&coordinator.Options{}, nil)
	r := Request{Locks: []Lock{Advisory("a")}, Lasting: true}
	var holder *Owner
	for i := range MaxNodeAdvisory {
		if i%MaxSessionAdvisory == 0 {
			holder = s.NewOwner(1)
		}
		if err := holder.checkLimits(&r); err != nil {
			t.Fatalf("lock %d: %v", i, err)
		}
		holder.begin(&r)
	}
	late := s.NewOwner(2)
	if _, err := late.Acquire(t.Context(), r); !errors.Is(err, ErrTooMany) {
		t.Errorf("a lock beyond the node's limit: %v", err)
	}
	holder.Close()
	if err := late.checkLimits(&r); err != nil || s.AdvisoryLocks() != MaxNodeAdvisory-MaxSessionAdvisory {
		t.Errorf("after a session has ended, the node has %d locks: %v", s.AdvisoryLocks(), err)
	}
}

func TestWhichLocksRaiseASessionsShares(t *testing.T) {
	s := New(&coordinator.Options{}, nil)
	for _, c := range []struct {
		kind byte
		mode Mode
		want bool
	}{{kindTable, Read, false}, {kindTable, RowExclusive, false}, {kindRow, Update, true}, {kindRow, RowShare, true}} {
		o, l := s.NewOwner(1), Lock{name: string(c.kind)}
		if err := o.finish(o.begin(&Request{Locks: []Lock{l}, Mode: c.mode}), []string{l.name}, nil); err != nil {
			t.Fatal(err)
		}
		held := o.HoldsAny()
		if o.Close(); held != c.want || o.HoldsAny() {
			t.Errorf("%+v: got %t, and %t after its release", c, held, o.HoldsAny())
		}
	}
}
