package acceptor

import (
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestQuietTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const written, damaged, other = testStorage, testStorage + 1, testStorage + 2
		a := newAcceptor(nil)
		defer a.Close()
		want := func(when string, writes uint64, quiet bool, tables ...row.StorageID) {
			t.Helper()
			if gotWrites, got := a.Quiet(tables); gotWrites != writes || got != quiet {
				t.Errorf("%s: %d writes, quiet %t; want %d, %t", when, gotWrites, got, writes, quiet)
			}
		}
		want("before the votes on disk are found", 0, false, written)
		a.AllowPins(damaged)
		want("at rest", 0, true, written)
		want("with damaged votes", 0, false, damaged)

		write := &row.Mutation{Storage: written, Rows: []row.Entry{{Fragment: []byte{1}}}}
		a.pins.accepts("k", paxos.Ballot{}, &message.Proposal{Stamp: 1}, write)
		a.open.deciding[&decision{stamp: 1, tables: []row.StorageID{written}}] = struct{}{}
		want("during a write", 1, false, other, written)
		want("beside a write", 0, true, other)
		clear(a.open.deciding)
		want("after a write", 1, true, written)

		a.Incomplete = func() bool { return true }
		want("while rows are missing", 0, false, other)
	})
}
