package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/sim/model"
	shortcuts "github.com/nodedb/nodedb/vnodes/base/fault"
)

// cachedQuorum fills the columnar caches, and has one node miss a write. SQL at QUORUM then has to return the model's
// rows from the caches, before any other read has repaired the replicas, and the same rows without the caches.
func (r *productRun) cachedQuorum(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", anyTable)
	if t == nil {
		return stepSkipped
	}
	r.heal()
	r.deliverHints()
	r.checkRowsBy(chooseSQL, r.usable()[0], t)
	if r.down(s.with("how", "deaf")) == stepSkipped {
		return stepSkipped
	}
	write := s.with("time", "now").with("level", "quorum")
	switch s.text("what") {
	case "fill":
		r.fill(write)
	case "static":
		r.update(write.with("column", model.StaticColumn).with("value", "number"))
	default:
		r.delete(write)
	}
	r.heal()

	via, begun := r.coordinator(s), time.Now()
	agreed, differed := r.comparedBlocks()
	var count []string
	if s.is("count") { // a scan without columns is the first to meet the difference
		count, _ = r.query(via, t, chooseSQL+fmt.Sprintf("SELECT count(*) FROM %s t", t.FullName()))
	}
	cached := r.checkRowsBy(chooseSQL, via, t)
	agreedNow, differedNow := r.comparedBlocks()
	r.result.AgreedBlocks += agreedNow - agreed
	r.result.DifferingBlocks += differedNow - differed

	shortcuts.ColumnCache.Switch(false)
	defer shortcuts.ColumnCache.Reset()
	plain := r.checkRowsBy(chooseSQL, via, t)
	slices.Sort(cached)
	slices.Sort(plain)
	if r.fault.leapt || !certain(t.Read(begun, time.Now())) {
		return stepRan
	}
	if !slices.Equal(cached, plain) {
		r.failf("wrong query", "%s through node %d has %q with the columnar cache, and %q without", t.FullName(), via, cached, plain)
	}
	if s.is("count") && !slices.Equal(count, []string{fmt.Sprint(len(plain))}) {
		r.failf("wrong query", "%s through node %d has %d rows, but counts %q", t.FullName(), via, len(plain), count)
	}
	return stepRan
}

// certain reports whether the model allows only one value of each cell.
func certain(view model.View) bool {
	for _, cells := range view {
		for _, values := range cells {
			if len(values) > 1 {
				return false
			}
		}
	}
	return true
}

// comparedBlocks adds up the nodes' counts of cached blocks that were compared with other replicas.
func (r *productRun) comparedBlocks() (agreed, differed int64) {
	for _, i := range r.usable() {
		stats := r.nodes.all[i].alive().running().Engine().SQL().Stats()
		agreed, differed = agreed+stats.Agreed.Load(), differed+stats.Differed.Load()
	}
	return agreed, differed
}

// TestWholeProductCachedQuorum shows that the step cached-quorum meets blocks that agree, and blocks that differ.
func TestWholeProductCachedQuorum(t *testing.T) {
	text := "cluster east=3 hints=none\ncreate-keyspace east=3\ncreate-table static=yes\ncreate-table kind=counter\nfill\n"
	for node := 1; node <= 3; node++ {
		for i, what := range []string{"partition", "range", "row", "column", "fill"} {
			text += fmt.Sprintf("cached-quorum table=k1.a node=%d what=%s p=%d count=%s\n", node, what, i, []string{"no", "yes"}[node%2])
		}
		for p := range productPartitions {
			text += fmt.Sprintf("cached-quorum table=k1.a node=%d what=static p=%d\n", node, p)
		}
		text += fmt.Sprintf("cached-quorum table=k1.b node=%d what=fill\n", node)
	}
	script, err := parseScript(text)
	if err != nil {
		t.Fatal(err)
	}
	result := runScript(t, script)
	reportScript(t, result)
	t.Logf("%d blocks agreed, and %d differed", result.AgreedBlocks, result.DifferingBlocks)
	if result.Failure == "" && (result.AgreedBlocks == 0 || result.DifferingBlocks < 10) {
		t.Error("the queries did not use the columnar cache on replicas that differ")
	}
}
