package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// pagingSteps is how many pages checkPaging makes of a result, at least.
const pagingSteps = 3

// checkPaging fetches each page of a sorted result twice, through different nodes of a datacenter.
func (r *productRun) checkPaging(via int, t *model.Table) {
	nodes := slices.DeleteFunc(r.usable(), func(i int) bool { return r.nodes.all[i].dc != r.nodes.all[via].dc })
	if !r.healthy() || len(nodes) == 0 {
		return
	}
	begun := time.Now()
	s := history.Statement{Level: r.level(t), PageSize: max(1, len(t.Read(begun, begun).Keys())/pagingSteps)}
	s.CQL = fmt.Sprintf("SELECT p, %s, v FROM %s WHERE v IS NOT NULL ORDER BY v DESC", t.Clustering, t.FullName())
	var rows []string
	for page := 0; page == 0 || s.PageState != nil; page++ {
		r.nodes.all[nodes[page%len(nodes)]].client.Run(context.Background(), &s)
		again := r.nodes.all[nodes[(page+1)%len(nodes)]].client.Run(context.Background(), &s)
		if rejected(again.Err) {
			r.failf("refused", "page %d of %s: %v", page, s.CQL, again.Err)
		}
		if again.Err != nil { // a timeout
			return
		}
		rows, s.PageState = append(rows, again.Rows...), again.PageState
	}
	r.compareSelection(via, s.CQL, rows, r.viewSince(t, begun), func(v int) bool { return v > model.Null })
	if !slices.IsSortedFunc(rows, func(a, b string) int { return numbersIn(b)[2] - numbersIn(a)[2] }) {
		r.failf("wrong query", "the pages of %s are out of order: %v", s.CQL, rows)
	}
}
