package metalog

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Releases before version 13 would take a transaction's votes for corrupt proposals.
func TestTransactionsWaitForTheOldestMember(t *testing.T) {
	const says = "Upgrade these nodes first: 10.0.0.3."
	entry := func(c schema.Change) *Entry {
		if c.Keyspace = "a"; c.Op == schema.CreateTable {
			c.ID = [16]byte{c.Name[0]}
			c.Columns = []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey},
				{Name: "v", Type: "int", Kind: schema.Regular, Position: -1}}
		}
		return &Entry{Kind: EntrySchema, Change: c.Append(nil)}
	}
	mode := map[string]string{schema.OptionTransactionalMode: schema.ModeFull}
	unique := schema.Change{Op: schema.CreateTable, Name: "unique", Options: mode}
	unique.More.Txn = &schema.TxnChange{Unique: []schema.UniqueDef{{Columns: []string{"v"}}}}
	changes := []schema.Change{
		{Op: schema.CreateTable, Name: "new", Options: mode}, {Op: schema.AlterTable, Name: "old", Options: mode}, unique,
	}
	simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
		w.bootstrapWith(EntryVersion, EntryVersion, 12)
		first := w.machines[1]
		first.mustAccept(keyspace("a"))
		first.mustAccept(entry(schema.Change{Op: schema.CreateTable, Name: "old"}))
		for _, c := range changes {
			first.mustRefuse(entry(c), says)
		}
		err := first.log.Require(context.Background(), rpc.VerbMarkers.Since(), "A transaction")
		if !errors.Is(err, ErrOlderMember) || !strings.Contains(err.Error(), says) {
			t.Errorf("a transaction beside a member of version 12: %v", err)
		}
		w.machines[3].restartAs(EntryVersion)
		for _, c := range changes {
			first.mustAccept(entry(c))
		}
	})
}
