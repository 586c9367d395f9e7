package constraints

import (
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
)

// Prefetch reads what the check of one row's write will probably read, so that the replicas have it cached, and returns
// its size. With ownRow it reads the written row in any case. It runs the first wave outside the transaction, and drops
// the writes and the error: only the real check decides.
func (c Checker) Prefetch(w coordinator.Write, ownRow bool, stamp int64, read func(txn.Read) ([]byte, error)) (size int) {
	c.Transaction, c.round = nil, new(Work)
	defer c.round.releaseMemory()
	tx := &txn.Transaction{Stamp: stamp}
	tx.Read = func(reads ...txn.Read) (pages [][]byte, err error) {
		pages = make([][]byte, len(reads))
		for i := 0; i < len(reads) && err == nil; i++ {
			pages[i], err = read(reads[i])
			size += len(pages[i])
		}
		return pages, err
	}
	e := &enforcer{rowReader: c.newRowReader(tx), work: c.round, catalog: c.Catalog()}
	if m := &w.Mutation; ownRow && len(m.Rows) > 0 {
		if e.fetch([]rowRef{{w.Table, plan.Partition{Token: m.Token, Key: m.Key}, m.Rows[0].Clustering}}) != nil {
			return size
		}
	}
	_ = e.apply([]coordinator.Write{w}, nil, false)
	return size
}
