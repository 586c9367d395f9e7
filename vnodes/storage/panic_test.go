package storage

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestAPanicWhileEncodingRefusesTheWrite(t *testing.T) {
	budget.TolerateBugs(t)
	var broken *Store
	if err := broken.prepare(new(write), []row.Mutation{{}}); !errors.Is(err, budget.ErrPanic) {
		t.Errorf("got %v", err)
	}
}
