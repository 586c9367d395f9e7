package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// shuffles reports whether a node shuffles whatever it can. The others never do, since the tables are small.
func shuffles(node int) bool { return node%2 == 1 }

// shuffledJoin selects p, c and v by a join that is not co-located.
func shuffledJoin(t *model.Table) string {
	return fmt.Sprintf("SELECT a.p, a.%s, b.v FROM %s a JOIN %[2]s b ON a.p + 1 = b.p + 1 AND a.%[1]s = b.%[1]s "+
		"WHERE b.v IS NOT NULL", t.Clustering, t.FullName())
}

// checkShuffles compares a join and a window with the model.
func (r *productRun) checkShuffles(via int, t *model.Table) {
	r.checkValues(via, t, shuffledJoin(t), model.Null)
	r.checkValues(via, t, fmt.Sprintf("SELECT p, %s, max(v) OVER (PARTITION BY v) FROM %s WHERE %[1]s IS NOT NULL AND v IS NOT NULL",
		t.Clustering, t.FullName()), model.Null)
}

// crashInShuffle crashes a node. If another node of its datacenter shuffles, it does so in the middle of a join.
func (r *productRun) crashInShuffle(victim int) {
	askers := slices.DeleteFunc(r.usable(), func(i int) bool {
		return i == victim || !shuffles(i) || r.nodes.all[i].dc != r.nodes.all[victim].dc
	})
	tables := slices.DeleteFunc(r.db.Tables(), func(t *model.Table) bool { return t.Kind != model.Plain })
	if len(askers) == 0 || len(tables) == 0 || r.moves.running || r.fault.hinted || !r.healthy() {
		r.nodes.all[victim].crash(disk.Cut{})
		return
	}
	via, t := askers[0], tables[0]
	statement := history.Statement{CQL: shuffledJoin(t), Level: r.level(t)}
	var rows []string
	begun, ended := time.Now(), make(chan error, 1)
	go func() {
		var err error
		rows, err = r.send(via, statement)
		ended <- err
	}()
	for runner := r.nodes.all[victim].alive().running().Engine().SQL(); len(ended) == 0 && runner.ActiveShuffles() == 0; {
		time.Sleep(quietNetwork.MinDelay)
	}
	time.Sleep(time.Duration(r.setup.number("seed")%8) * quietNetwork.MaxDelay) // into one of its steps
	r.nodes.all[victim].crash(disk.Cut{})
	switch err := <-ended; {
	case err == nil:
		r.compareSelection(via, statement.CQL, rows, r.viewSince(t, begun), func(v int) bool { return v > model.Null })
	case rejected(err): // with too few replicas left it may time out or be unavailable
		r.failf("refused", "%s, while node %d crashed: %v", statement.CQL, victim, err)
	}
}
