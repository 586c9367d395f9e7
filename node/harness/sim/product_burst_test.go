package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// burstSize is well above the default hot_partition_threshold.
const burstSize = 12

// burst makes a partition hot. One node gets many writes at once, and then another gets many reads.
func (r *productRun) burst(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", anyTable)
	if t == nil {
		return stepSkipped
	}
	via, level, keys := r.coordinator(s), r.level(t), make([]model.Key, burstSize)
	for i := range keys {
		keys[i] = model.Key{P: s.number("p"), C: i % 3}
	}
	if t.Kind == model.Counter && slices.ContainsFunc(keys, t.Counters.Deleted) {
		return stepSkipped
	}
	usable := r.usable()
	reader := usable[(slices.Index(usable, via)+1)%len(usable)]
	statements, writes := make([]history.Statement, burstSize), make([]tableWrite, burstSize)
	for i, k := range keys {
		if t.Kind == model.Counter {
			statements[i].CQL = incrementCQL(t, k, i+1)
		} else {
			time.Sleep(time.Microsecond) // each write has its own timestamp
			writes[i] = r.insertion(t, k, r.next(), "v", model.StaticColumn)
			statements[i], _ = r.statementOf(writeOptions{time: "now"}, writes[i:i+1])
		}
		statements[i].Level = level
	}
	begun := time.Now()
	for i, result := range atOnce(r.nodes.all[via].client, statements) {
		if t.Kind == model.Counter { // as in count; other writes are repeated, as in write
			if result.Err != nil {
				r.needFault(statements[i].CQL, result.Err)
			}
			t.Counters.Add(r.next(), model.Increment{Key: keys[i], Delta: i + 1, Unsure: result.Err != nil})
		} else if result.Err != nil {
			r.insist(via, t, statements[i])
		}
	}
	for i := 0; t.Kind != model.Counter && i < burstSize; i++ {
		r.apply(writes[i], statements[i].Timestamp, 0, begun, false)
	}
	r.readBurst(via, reader, t, keys)
	return stepRan
}

func (r *productRun) burstReads(t *model.Table, keys []model.Key) []history.Statement {
	statements := make([]history.Statement, len(keys))
	for i, k := range keys {
		statements[i] = history.Statement{CQL: fmt.Sprintf("SELECT * FROM %s %s", t.FullName(), whereKey(t, k)), Level: r.level(t)}
	}
	return statements
}

// readBurst compares the reader's reads, which share trips, with the same reads alone through another
// node. The next check compares that node's rows with the model.
func (r *productRun) readBurst(via, reader int, t *model.Table, keys []model.Key) {
	statements, before := r.burstReads(t, keys), make([][]string, len(keys))
	for i := range statements {
		before[i] = r.insist(via, t, statements[i])
	}
	for i, result := range atOnce(r.nodes.all[reader].client, statements) {
		if result.Err != nil {
			r.needFault(statements[i].CQL, result.Err)
			continue
		}
		// A TTL, or a write of unknown outcome, may change the row meanwhile.
		if !slices.Equal(result.Rows, before[i]) && slices.Equal(before[i], r.insist(via, t, statements[i])) {
			r.failf("wrong data", "%s gives %q in a burst, and %q alone", statements[i].CQL, result.Rows, before[i])
		}
	}
}
