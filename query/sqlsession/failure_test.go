package sqlsession

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestAnInterruptionHidesNoWrite(t *testing.T) {
	write, read := &plan.Plan{Body: &plan.Write{Table: &schema.Table{}}}, &plan.Plan{Body: &plan.Select{}}
	partial := &wire.Error{State: "57P01", Detail: dberr.Detail{RowsWritten: true}}
	for i, test := range []struct {
		plan        *plan.Plan
		inBlock     bool
		err         error
		cause, want string
	}{
		{write, false, context.Canceled, "57P01", "40003"},
		{write, false, partial, "57P01", "40003"},
		{write, false, wire.Errorf(wire.CodeWriteTimeout, "late"), "57014", "40003"},
		{&plan.Plan{Body: &plan.Change{}}, false, context.Canceled, "57P01", "40003"},
		{write, false, context.Canceled, "57014", "57014"},
		{write, true, context.Canceled, "57P01", "57P01"},
		{read, false, context.Canceled, "57P01", "57P01"},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(sqlstate.Errorf(test.cause, "interrupted"))
		c := &Connection{}
		c.data.Block, c.data.Alone = test.inBlock, true
		if got := StateOf(c.failureOf(ctx, test.plan, test.err)); got != test.want {
			t.Errorf("case %d: got %s, want %s", i, got, test.want)
		}
	}
}
