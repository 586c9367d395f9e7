package metalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A schema grows by tables that may each be made, up to its limit. Then a change that adds to it is refused, and says why; others, and a restart, go on.
func TestTheSchemaHasALimit(t *testing.T) {
	testscale.RequireCIOrRace(t)
	simulate(t, 1, 1, simnet.Faults{}, func(w *world) {
		w.maxSchema = 4 * limits.Entry
		m := w.machines[1]
		m.on()
		if err := m.in(); err != nil {
			t.Fatal(err)
		}
		change := func(ch schema.Change) error {
			_, _, err := m.log.Propose(context.Background(), &Entry{Kind: EntrySchema, Change: ch.Append(nil)})
			return err
		}
		if _, _, err := m.log.Propose(context.Background(), keyspace("k")); err != nil {
			t.Fatal(err)
		}
		table := func(i int) error {
			ch := schema.Change{Op: schema.CreateTable, Keyspace: "k", Name: fmt.Sprint("t", i), ID: [16]byte{1, byte(i)},
				Columns: []schema.ColumnDef{{Name: "id", Type: "int", Kind: schema.PartitionKey}}}
			for n := range 3900 {
				ch.Columns = append(ch.Columns, schema.ColumnDef{Name: fmt.Sprintf("%s%04d", strings.Repeat("c", 250), n), Type: "int", Kind: schema.Regular, Position: -1})
			}
			return change(ch)
		}
		tables := 0
		var err error
		for ; err == nil && tables < 2*w.maxSchema/limits.Entry; tables++ {
			err = table(tables)
		}
		if !errors.Is(err, schema.ErrInvalid) || !strings.Contains(err.Error(), fmt.Sprint(w.maxSchema)) || tables < w.maxSchema/limits.Entry {
			t.Fatalf("table %d of 1 MiB: %v, want an error that names the limit", tables, err)
		}
		for _, ch := range []schema.Change{
			{Op: schema.TruncateTable, Keyspace: "k", Name: "t0", ID: [16]byte{2}}, {Op: schema.DropTable, Keyspace: "k", Name: "t0"},
		} {
			if err := change(ch); err != nil {
				t.Errorf("%v in a schema that has no room: %v", ch.Op, err)
			}
		}
		if err := table(200); err != nil {
			t.Errorf("a table in the place of a dropped one: %v", err)
		}
		m.off()
		m.on()
		if size := len(m.log.State().Catalog.Append(nil)); m.in() != nil || size > w.maxSchema || size < w.maxSchema-2*limits.Entry {
			t.Errorf("after a restart the schema takes %d bytes", size)
		}
	})
}
