package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// maxTurns is enough for two rounds of a table that needs every member at every stage.
const maxTurns = 14

// purgeInTurns keeps machines 3 and 4 down alternately, so that they never meet. It calls write during the first two
// outages, and requires the tables to be purged past a delete that follows. All machines are up afterwards.
func (o *outages) purgeInTurns(write func(without int), tables ...string) {
	o.t.Helper()
	var since int64
	purged := func(name string) bool {
		st := o.node(1).MetadataState()
		t, _ := st.Catalog.Table("check", name)
		return purge.Of(st, t).Horizon >= since
	}
	for turn := 0; len(tables) > 0; turn++ {
		if turn == maxTurns {
			o.t.Fatalf("%v are not purged; t waits for %s", tables, o.status().WaitsFor)
		}
		down, up := 3+turn%2, 4-turn%2
		o.kill(down)
		o.machines[up-1].turnOn()
		time.Sleep(noticed)
		if turn < 2 {
			write(down)
			since = time.Now().Add(-time.Millisecond).UnixMicro()
		}
		// A round closes only up to the newest tombstone that is due. Deleting the same partition again would replace
		// that tombstone with one that is not due yet, and a round that began then would stop short of since.
		for _, name := range tables {
			o.must(consistency.One, fmt.Sprintf("DELETE FROM check.%s WHERE p = %d", name, -1-turn))
		}
		if time.Sleep(5 * time.Second); turn > 0 {
			tables = slices.DeleteFunc(tables, purged)
		}
	}
	o.start(len(o.node(1).MetadataState().Members))
	time.Sleep(noticed)
}

// Each of the two machines misses deletes, whose hints expire.
func TestEveryKindOfTableIsPurgedInTurns(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellOutages(t, 1, 3, time.Second, func(o *outages) {
		const columns = " (p int, c timestamp, v double, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0 AND "
		o.play("CREATE TABLE check.points" + columns + "series = {'keep': '30d'}")
		o.play("CREATE TABLE check.lookup" + columns + "replicated = 'everywhere'")
		tables := []string{"t", "u", "points", "lookup"}
		for i, c := range []string{"0", "0", "currentTimestamp()", "0"} {
			for p := range 18 {
				o.must(consistency.All, fmt.Sprintf("INSERT INTO check.%s (p, c, v) VALUES (%d, %s, 1)", tables[i], p, c))
			}
		}
		o.purgeInTurns(func(down int) {
			o.must(consistency.Quorum, "BEGIN BATCH DELETE FROM check.u WHERE p IN (-2, -3) APPLY BATCH")
			for _, name := range tables {
				for p := down % 3; p < 18; p += 3 {
					o.must(consistency.Quorum, fmt.Sprintf("DELETE FROM check.%s WHERE p = %d", name, p))
				}
			}
		}, slices.Clone(tables)...)
		for _, name := range tables {
			if rows := o.must(consistency.All, "SELECT p FROM check."+name); len(rows) != 6 {
				t.Errorf("%s has the rows %v", name, rows)
			}
		}
	})
}

// Machine 4 misses deletes and a join. It hands its former ranges over when the others are purged already.
func TestPurgeAfterAJoinWithoutANode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellOutages(t, 1, 3, time.Second, func(o *outages) {
		o.write(0)
		_, former := o.horizons("t")
		o.kill(4)
		o.machines[spareMachine-1].turnOn()
		o.awaitRing(spareMachine, 1)
		since := time.Now().UnixMicro()
		o.write(4)
		o.must(consistency.Quorum, "DELETE FROM check.t WHERE p = -1")
		time.Sleep(15 * time.Second)
		horizons, _ := o.horizons("t")
		for _, r := range former {
			held := slices.ContainsFunc(r.Replicas.Old, func(n *vnodes.Node) bool { return n.Address == ip(4) })
			if h := row.ValueAt(horizons, r.Range.End); held == (h.Agreed >= since) {
				t.Errorf("%v, held %t, has %+v; t waits for %s", r.Range, held, h, o.status().WaitsFor)
			}
		}
		o.start(spareMachine)
		o.awaitRing(spareMachine, 0)
		for _, name := range []string{"t", "u"} {
			o.purgeAround(name, 0)
			o.wantModel(name, name)
		}
	})
}

func TestWindowsExpireWithAReplicaDown(t *testing.T) {
	tellOutages(t, 1, 3, time.Second, func(o *outages) {
		const series = " WITH series = {'keep': '%s', 'window': '1m', 'rollup': '10s', 'keep_rollup': '30d'}"
		o.play("CREATE TABLE check.s (p int, at timestamp, v double, PRIMARY KEY (p, at))" + fmt.Sprintf(series, "1h"))
		o.kill(4)
		at := time.Now().Add(-30 * time.Minute).UnixMilli()
		for p := range 12 {
			o.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.s (p, at, v) VALUES (%d, %d, 1)", p, at))
		}
		o.must(consistency.One, "ALTER TABLE check.s"+fmt.Sprintf(series, "10m"))
		time.Sleep(10 * time.Second)
		table, _ := o.node(1).MetadataState().Catalog.Table("check", "s")
		rollups := o.must(consistency.Quorum, "SELECT p FROM check."+table.CompanionName())
		if table.Series.Oldest <= table.Series.WindowOf(at) || len(rollups) != 12 {
			t.Errorf("the oldest window is %d, and the rollups are %v", table.Series.Oldest, rollups)
		}
	})
}
