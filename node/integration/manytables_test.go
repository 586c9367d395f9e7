package integration

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// allocations returns the fewest allocations of the process over some runs, so that background work doesn't count.
// The test that calls it must not be parallel.
func allocations(run func(i int)) uint64 {
	least := uint64(math.MaxUint64)
	for i := range 10 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		run(i)
		runtime.ReadMemStats(&after)
		least = min(least, after.Mallocs-before.Mallocs)
	}
	return least
}

func TestStatementsOnOneTableDoNotPayForOthers(t *testing.T) {
	const others = 600
	db := nodetest.Start(t, nodetest.Setting("auto_snapshot", "false"))
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE SCHEMA app")
	statements := []string{
		"CREATE TABLE ks.t# (k int PRIMARY KEY, tags set<text>)",
		"INSERT INTO ks.t# (k) VALUES (1)",
		"ALTER TABLE ks.t# ADD v int",
		"TRUNCATE ks.t#",
		"DROP TABLE ks.t#",
		"CREATE TABLE app.t# (k integer PRIMARY KEY, name varchar(20) NOT NULL)",
		"DROP TABLE app.t#",
		"SELECT * FROM system_schema.columns WHERE keyspace_name = 'app' AND table_name = 't#'",
	}
	measure := func() (counts []uint64) {
		for _, text := range statements {
			counts = append(counts, allocations(func(i int) { db.Exec(strings.ReplaceAll(text, "#", fmt.Sprint(i))) }))
		}
		return counts
	}
	few := measure()
	for i := range others {
		db.Exec(fmt.Sprintf("CREATE TABLE ks.other%d (k int PRIMARY KEY, tags set<text>)", i))
	}
	for i, many := range measure() {
		if many > few[i]+others/2 {
			t.Errorf("%s: %d allocations, but %d beside %d tables", statements[i], few[i], many, others)
		}
	}
}
