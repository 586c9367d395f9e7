package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/changes/undo"
)

// undoStep deletes a partition, reads its past in SQL, and undoes the deletion. No other action uses that partition, and
// it is gone afterwards, so later checks notice if the undo has touched anything else.
func (r *productRun) undoStep(s productStep) stepOutcome {
	fits := func(t *model.Table) bool { return t.Has[model.History] && r.publishes(t) && !r.fault.leapt }
	return r.onTable(s, fits, func(t *model.Table) stepOutcome {
		r.deliverHints()
		via := r.coordinator(s)
		r.awaitLog(via, t)
		r.awaitClocks()
		run := func(format string, args ...any) []string {
			defer r.sleep(10 * time.Millisecond) // the nodes' clocks differ
			return r.insist(via, t, history.Statement{CQL: fmt.Sprintf(format, args...), Level: consistency.Quorum})
		}
		expect := func(want, clause string) {
			cql := fmt.Sprintf("SELECT count(*) FROM %s AS q %s", t.FullName(), clause)
			if got := run("%s", cql); !slices.Equal(got, []string{want}) {
				r.failf("wrong rows", "%s through node %d gives %q, want %s", cql, via, got, want)
			}
		}
		for c := range 2 {
			run("INSERT INTO %s (p, %s) VALUES (99, %d)", t.FullName(), t.Clustering, c)
		}
		then := time.Now().UTC().Format(time.RFC3339Nano)
		r.sleep(10 * time.Millisecond)
		run("DELETE FROM %s WHERE p = 99", t.FullName())
		expect("2", "AS OF SYSTEM TIME '"+then+"' WHERE p = 99")
		expect("2", "FOR SYSTEM_TIME BETWEEN '"+then+"' AND now() WHERE p = 99 AND row_deleted")

		var list undo.RecentChanges
		var request undo.UndoRequest
		answer := r.insistOnHTTP(via, "GET /v1/undo/"+t.FullName()+"/changes?from="+then, nil)
		if err := json.Unmarshal([]byte(answer), &list); err != nil {
			r.failf("wrong log", "the changes of %s are %s", t.FullName(), answer)
		}
		for _, c := range list.Deletions {
			if string(c.Key) == `{"p":99}` {
				request.Changes = append(request.Changes, c.Name)
			}
		}
		r.insistOnHTTP(via, "POST /v1/undo/"+t.FullName(), request)
		expect("2", "WHERE p = 99")
		run("DELETE FROM %s WHERE p = 99", t.FullName())
		return stepRan
	})
}
