package metalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Each of two changes fits the schema that both nodes have; together they make a type too large.
func TestConcurrentChangesCannotExpandATypeTooFar(t *testing.T) {
	simulate(t, 2, 1, simnet.Faults{}, func(w *world) {
		w.foundAll(2)
		propose := func(node int, op schema.Op, name string, fields ...schema.ColumnDef) error {
			ch := schema.Change{Op: op, Keyspace: "k", Name: name, Columns: fields}
			_, _, err := w.machines[node].log.Propose(context.Background(), &Entry{Kind: EntrySchema, Change: ch.Append(nil)})
			return err
		}
		_, _, err := w.machines[1].log.Propose(context.Background(), keyspace("k"))
		inner := "int"
		for i := range 2 { // t1 consists of 22,651 types
			var fields []schema.ColumnDef
			for n := range 150 {
				fields = append(fields, schema.ColumnDef{Name: fmt.Sprint("f", n), Type: inner})
			}
			err = errors.Join(err, propose(1, schema.CreateType, fmt.Sprint("t", i), fields...))
			inner = fmt.Sprintf("frozen<t%d>", i)
		}
		if err = errors.Join(err, propose(1, schema.CreateType, "grown", schema.ColumnDef{Name: "f", Type: "int"})); err != nil {
			t.Fatal(err)
		}
		w.agree()
		results := make(chan error)
		for node := 1; node <= 2; node++ {
			go func() {
				results <- propose(node, schema.AlterType, "grown", schema.ColumnDef{Name: fmt.Sprint("f", node), Type: inner})
			}()
		}
		first, second := <-results, <-results
		err = errors.Join(first, second)
		if (first == nil) == (second == nil) || !errors.Is(err, schema.ErrInvalid) || !strings.Contains(err.Error(), "32768") {
			t.Errorf("got %v and %v, want one refusal that names the limit", first, second)
		}
		if fields := w.agree().Catalog.Keyspaces["k"].Types["grown"].Fields; len(fields) != 2 {
			t.Errorf("the type has the fields %q", fields)
		}
	})
}
