package replica

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

func TestAPanicFailsOnlyItsRead(t *testing.T) {
	budget.TolerateBugs(t)
	before := budget.Panics()
	var got error
	withoutStore := &Replica{}
	withoutStore.run(&readJob{ctx: t.Context(), m: &message.ReadMessage{}, done: func(_ *message.ReadReply, err error) { got = err }})
	if !errors.Is(got, budget.ErrPanic) || budget.Panics() == before {
		t.Errorf("got %v, and %d more panics", got, budget.Panics()-before)
	}
}
