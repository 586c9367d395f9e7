package core_test

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

func TestAPanicWhileEncodingRefusesTheWrite(t *testing.T) {
	budget.TolerateBugs(t)
	var broken *core.Store
	if err := broken.Prepare(new(core.Write), []row.Mutation{{}}); !errors.Is(err, budget.ErrPanic) {
		t.Errorf("got %v", err)
	}
}
