package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sevenInRacks has the machines 2 and 5 in one rack, 3 and 6 in another, and the rest in a third.
const sevenInRacks = "east/a east/b east/c east/a east/b east/c east/a"

// workWithNodesDown is played in order. A step is a script of story.play, a SQL transaction, or a command.
var workWithNodesDown = []struct{ name, script, transaction, command, tables string }{
	{name: "tables", script: `CREATE TABLE check.u (k int PRIMARY KEY, v int)
		INSERT INTO check.u (k, v) VALUES (1, 1)
		ALTER TABLE check.u ADD w int
		ALTER TABLE check.u DROP v
		TRUNCATE check.u
		SELECT count(*) FROM check.u => 0
		DROP TABLE check.u`},
	{name: "roles", script: "CREATE ROLE reader\nGRANT SELECT ON check.t TO reader\nDROP ROLE reader"},
	{name: "local index", script: "CREATE INDEX by_c ON check.t (c)"},
	{name: "global index", script: createGlobal},
	{name: "view", script: `CREATE MATERIALIZED VIEW check.m AS SELECT p, c, v FROM check.t \
		WHERE v IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, p, c)`},
	{name: "vector index", script: `CREATE TABLE check.e (k int PRIMARY KEY, e vector<float, 2>)
		INSERT INTO check.e (k, e) VALUES (1, [1, 0])
		CREATE CUSTOM INDEX ON check.e (e) USING 'StorageAttachedIndex'`},
	{name: "reads by them", script: `SELECT p FROM check.t WHERE c = 7 => 7
		SELECT p FROM check.t WHERE v = 7 => 7
		SELECT p FROM check.m WHERE v = 7 => 7
		SELECT k FROM check.e ORDER BY e ANN OF [1, 1] LIMIT 1 => 1`},
	{name: "unique index", script: `CREATE UNIQUE INDEX by_n ON pg.a (n)
		SQL: INSERT INTO pg.a VALUES (100, 7) !! duplicate key`},
	{name: "constraints", script: `ALTER TABLE pg.a ALTER n SET NOT NULL
		SQL: ALTER TABLE pg.a ADD CHECK (n + id > 0)
		SQL: ALTER TABLE pg.b ADD FOREIGN KEY (n) REFERENCES pg.a (id)
		SQL: INSERT INTO pg.b VALUES (100, 100) !! foreign key`},
	{name: "rewrites", script: `ALTER TABLE pg.b ADD COLUMN d int DEFAULT 4
		ALTER TABLE pg.b ADD PRIMARY KEY (id)
		SQL: ALTER TABLE pg.b ALTER COLUMN d TYPE bigint
		SQL: SELECT count(*), min(d) FROM pg.b => 20|4`},
	{name: "transactional DDL", transaction: `CREATE TABLE pg.c (id serial PRIMARY KEY, v text)
		INSERT INTO pg.c (v) SELECT 'x' FROM generate_series(1, 20)
		CREATE UNIQUE INDEX ON pg.b (n)`},
	{name: "large transaction", script: `SQL: UPDATE pg.c SET v = repeat('x', 900000)
		SQL: SELECT length(v) FROM pg.c WHERE id = 20 => 900000
		DROP TABLE pg.c`},
	{name: "change log and history", script: "ALTER TABLE pg.a WITH cdc = true AND history = '1h'"},
	{name: "counters", script: `CREATE TABLE check.n (k int PRIMARY KEY, n counter)
		UPDATE check.n SET n = n + 5 WHERE k = 1`},
	{name: "backup", command: "backup"},
	{name: "scheduled backup", command: "backup --keep 2 --exclude-down"},
	{name: "log archive", script: "SQL: INSERT INTO pg.a VALUES (21, 21)", command: "backup --log-only"},
	{name: "restore to a time", command: "restore --to latest --as past", tables: "pg.a"},
	{name: "merge", script: "SQL: SELECT count(*) FROM past.a => 21", command: "restore --merge --yes", tables: "check.t"},
	{name: "restore", script: "DROP KEYSPACE check\nDROP KEYSPACE pg", command: "restore"},
	{name: "restored rows", script: `SELECT p FROM check.t WHERE v = 7 => 7
		UPDATE check.n SET n = n + 1 WHERE k = 1
		SELECT n FROM check.n => 6
		SQL: SELECT count(*) FROM pg.a JOIN pg.b USING (id) => 20
		SQL: INSERT INTO pg.a VALUES (100, 7) !! duplicate key`},
}

func TestSchemaChangesAndBackupsWithNodesDown(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tellTopology(t, sevenInRacks, 0, "'east': 3", func(s topologyStory) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.a (id int PRIMARY KEY, n int)
			CREATE TABLE pg.b (id int, n int)
			SQL: INSERT INTO pg.a SELECT i, i FROM generate_series(1, 20) AS i
			SQL: INSERT INTO pg.b SELECT * FROM pg.a
			SQL: INSERT INTO check.t (p, c, v) SELECT id, id, id FROM pg.a`)
		time.Sleep(aMove) // the metadata voters spread over the racks
		s.kill(4)
		s.kill(7)
		for _, step := range workWithNodesDown {
			s.play(step.script)
			if step.transaction != "" {
				s.commit(0, "read committed", strings.Split(step.transaction, "\n")...)
			}
			if step.command != "" {
				words := slices.Concat(strings.Fields(step.command), []string{destination}, strings.Fields(step.tables))
				s.mustOperate(words[0], words[1:]...)
			}
			time.Sleep(time.Second)
			if waiting := s.waitingTables(); waiting != nil || s.t.Failed() {
				s.t.Fatalf("%s has not finished; waiting tables: %v", step.name, waiting)
			}
		}
		s.wantOn(1, consistency.One, chooseSQL+"SELECT count(DISTINCT schema_version) FROM system.peers", "1")
		s.allOn()
		time.Sleep(2 * aMove)
		s.wantOn(7, consistency.All, "SELECT p FROM check.t WHERE v = 7", "7")
		if s.isProvisional() {
			s.t.Error("the global index is still provisional")
		}
	})
}

// commit runs statements as one SQL transaction, on a machine that is counted from 0.
func (s story) commit(machine int, level string, statements ...string) {
	s.t.Helper()
	c := s.begin(machine, level)
	defer c.close()
	for _, text := range append(statements, "COMMIT") {
		if _, err := c.run(text); err != nil {
			s.t.Errorf("%s: %v", text, err)
		}
	}
}

// waitingTables returns the tables with an index, a change log or a switch that is not ready.
func (s topologyStory) waitingTables() (names []string) {
	for _, t := range s.node(1).MetadataState().Catalog.Stored() {
		building := slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Building })
		if building || t.MigratingSince != 0 || t.Log != nil && (t.Log.Starting || t.Log.Filling() != nil) {
			names = append(names, t.Name)
		}
	}
	return names
}

// A machine is cut off, keeps no hints, and acknowledges writes at ONE under the old schema. The cluster is never whole.
func TestPlainWritesOfAnAbsentNodeAreTakenUp(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellStandby(t, "east east east east east", 0, "'east': 5", func(s topologyStory) {
		driver := s.node(1).MetadataState().Members[0].Address
		drives := func(i int) bool { return strings.HasPrefix(driver, ip(i)) }
		turns := []int{2, 3, 4, 5}
		at := slices.IndexFunc(turns, drives)
		if at < 0 {
			s.t.Fatal("machine 1 drives the passes, so the driver cannot be among the absent machines")
		}
		turns[1], turns[at] = turns[at], turns[1] // a successor runs the second pass
		writer := turns[0]
		s.play("CREATE TABLE check.o (k bigint PRIMARY KEY) WITH ordered = true")
		s.play(`CREATE TABLE check.switched (p int, c int, v int, PRIMARY KEY (p, c))
			CREATE TABLE check.logged (p int, c int, v int, PRIMARY KEY (p, c))`)
		s.must(consistency.All, "INSERT INTO check.t (p, c, v) VALUES (0, 0, 0)")
		s.sever(true, writer)
		time.Sleep(noticed)
		s.play(createGlobal + `
			ALTER TABLE check.switched WITH transactional_mode = 'mixed_reads'
			ALTER TABLE check.logged WITH cdc = true`)
		for _, table := range []string{"t", "switched", "logged"} {
			s.ok(s.on(writer, consistency.One, "INSERT INTO check.%s (p, c, v) VALUES (1, 1, 7)", table).Err)
		}
		s.net.Deafen(ip(writer), rpc.VerbBarrier) // so that it returns without getting the index's entries
		for i, absent := range turns[1:3] {
			time.Sleep(2 * aMove)
			if got := fmt.Sprint(s.waitingTables(), s.isProvisional()); got != "[logged switched] true" {
				s.t.Fatalf("before machine %d is back, the waiting tables and the mark are %s", turns[i], got)
			}
			s.mustPost(1, "/v1/spans/check/o/split?at=%d", i) // a new ring, under which the passes still count
			s.sever(false, turns[i])
			s.sever(true, absent)
			time.Sleep(noticed)
			s.wantOn(writer, consistency.One, "SELECT p FROM check.t WHERE v = 0", "0")
			s.net.Deafen(ip(writer))
		}
		time.Sleep(2 * aMove)
		if waiting := s.waitingTables(); waiting != nil || s.isProvisional() {
			s.t.Fatalf("after all have been back, these tables wait for %s: %v", driver, waiting)
		}
		s.kill(writer)
		s.play(`SELECT p FROM check.t WHERE v = 7 => 1
			BEGIN{ SELECT v FROM check.switched WHERE p = 1; }COMMIT => 7
			SELECT v FROM check.logged => 7`)
	})
}

// Only machine 3 has accepted a write when it dies. It must not finish that write after a unique index was built.
func TestRoundOfAnAbsentNodeCannotBreakANewUniqueIndex(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.u (k int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads'
			INSERT INTO check.u (k, v) VALUES (1, 7)`)
		s.net.Deafen(ip(1), rpc.VerbPaxosAccept)
		s.net.Deafen(ip(2), rpc.VerbPaxosAccept)
		var writer sync.WaitGroup
		writer.Go(func() { s.via(2, "INSERT INTO check.u (k, v) VALUES (2, 7)") })
		time.Sleep(200 * time.Millisecond)
		s.machines[2].crash(disk.Cut{Keep: 100})
		writer.Wait()
		time.Sleep(noticed)
		s.net.HealAll()
		s.play("CREATE UNIQUE INDEX ON check.u (v)")
		s.allOn()
		time.Sleep(aMove)
		s.play("SELECT k FROM check.u => 1")
	})
}

func (s topologyStory) isProvisional() bool {
	t, _ := s.node(1).MetadataState().Catalog.Table("check", "t")
	return t.Provisional
}

// Machine 4 alone has some writes at ONE, and is down while a join takes ranges from it.
func TestBuildAndBackupAfterAJoinWithoutAMember(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tellStandby(t, "east east east east east", 1, "'east': 3", func(s topologyStory) {
		s.play("SQL: INSERT INTO check.t (p, c, v) SELECT i, 0, 0 FROM generate_series(1, 40) AS i")
		s.sever(true, 4)
		time.Sleep(noticed)
		written := 0
		for p := range 40 {
			if s.on(4, consistency.One, "INSERT INTO check.t (p, c, v) VALUES (%d, 1, 7)", p).Err == nil {
				written++
			}
		}
		s.kill(4)
		s.sever(false, 4)
		s.start(5, nil)
		time.Sleep(3 * time.Minute)
		if st := s.node(1).MetadataState(); st.Moving() || len(st.Absences) == 0 || written == 0 {
			s.t.Fatalf("the join has not ended without machine 4, which has %d writes", written)
		}
		s.play(createGlobal)
		s.mustOperate("backup", destination)
		s.mustOperate("restore", "--as", "copy", destination, "check")
		s.play("SELECT count(*) FROM copy.t WHERE v = 0 => 40")
		if waiting := s.waitingTables(); waiting != nil {
			s.t.Errorf("the indexes of %v are not ready", waiting)
		}
		s.start(4, s.settings[4])
		time.Sleep(2 * aMove)
		if s.isProvisional() {
			s.t.Error("the index is still provisional")
		}
		s.play(fmt.Sprint("SELECT count(*) FROM check.t WHERE v = 7 => ", written))
	})
}

func TestStaleEntriesAreSweptInAClusterThatIsNeverWhole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east east east east east", 0, "'east': 3", func(s topologyStory) {
		s.start(1, func(c *config.Config) { c.PurgeInterval = config.Duration(time.Second) }) // it sweeps every minute
		s.play(createGlobal)
		s.sever(true, 2)
		time.Sleep(noticed)
		s.play(`SQL: INSERT INTO check.t (p, c, v) SELECT i, 0, i FROM generate_series(1, 100) AS i
			SQL: UPDATE check.t SET v = 0`)
		for absent := 2; absent < 4; absent++ {
			time.Sleep(80 * time.Second)
			if swept := s.metric(1, "global_index_entries_swept_total"); swept != 0 {
				s.t.Fatalf("%d entries are swept before machine %d is back", swept, absent)
			}
			s.sever(true, absent+1)
			time.Sleep(noticed)
			s.sever(false, absent)
			s.sever(true, absent+1)
		}
		time.Sleep(80 * time.Second)
		if s.metric(1, "global_index_entries_swept_total") == 0 {
			s.t.Error("no entry is swept")
		}
		s.play("SELECT count(*) FROM check.t WHERE v = 0 => 100")
	})
}
