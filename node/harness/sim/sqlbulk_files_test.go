package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// These stories are about "Layers as files" in coordinator/BULK.md. All their times are virtual.

const (
	// filesSizes make filesRows rows a large transaction, whose layers all become files.
	filesSizes sizes.Choice = "transaction.MaxRoundRows=8,transaction.flushRows=8,draft.minFiledBytes=1,draft.fillLayerBytes=1024," +
		"exec.requestRows=8,layerfiles.pageRows=7"
	filesRows = 60
	// afterLease is long enough for a replica to delete the files of a coordinator that no longer calls.
	afterLease = 40 * time.Second
)

// filesStory has the table pg.t of bulk_rows_test.go, with its indexes. Machine 1 coordinates its transactions.
type filesStory struct {
	topologyStory
	key  string
	rows bulkRows // that are committed
}

// inFilesProcess reports whether this process has filesSizes. If not, it runs the test in a process that has.
func inFilesProcess(t *testing.T) bool {
	testscale.Require(t, testscale.CI)
	if sizes.Current() == filesSizes {
		return true
	}
	ctx, cancel := context.WithTimeout(t.Context(), seedTimeout)
	defer cancel()
	var out strings.Builder
	args := append(sizetest.Arguments(filesSizes), "-test.run=^"+t.Name()+"$", "-test.v", fmt.Sprint("-seed=", *seed))
	if err := startStill(ctx, args, &out); err != nil || !strings.Contains(out.String(), "--- PASS: "+t.Name()) {
		t.Errorf("%v\n%s", err, withoutIdleGoroutines(out.String()))
	}
	return false
}

// tellFiles starts some machines, and has one more that may join. The table begins with filesRows rows.
func tellFiles(t *testing.T, machines int, key string, events func(*filesStory)) {
	withPort := func(c *config.Config) { c.PostgresPort = postgresPort }
	tellTopologyWith(t, *seed, withPort, strings.Repeat("a ", machines+1), 1, "'a': 3", func(topology topologyStory) {
		s := &filesStory{topologyStory: topology, key: key}
		s.play("SQL: CREATE DATABASE pg")
		s.query(1, fmt.Sprintf(bulkColumns, key), bulkSorted, bulkUnique)
		s.commitAll(bulkInsert(1, filesRows))
		events(s)
	})
}

func (s *filesStory) connect(machine int) *pgConn {
	s.t.Helper()
	c, err := connectPostgres(s.machines[machine-1], "pg", ownerRole, testPassword)
	s.ok(err)
	return c
}

func (s *filesStory) send(c *pgConn, text string) []string {
	s.t.Helper()
	answer := c.query(strings.ReplaceAll(text, "$T", "t"))
	if answer.err != nil {
		s.t.Fatalf("%s: %v", text, answer.err)
	}
	return answer.rows
}

// query runs some statements through a machine, and returns all their rows, sorted.
func (s *filesStory) query(machine int, statements ...string) (rows []string) {
	s.t.Helper()
	c := s.connect(machine)
	defer c.close()
	for _, text := range statements {
		rows = append(rows, s.send(c, text)...)
	}
	slices.Sort(rows)
	return rows
}

// filesTransaction is an open transaction that owns the table.
type filesTransaction struct {
	s    *filesStory
	conn *pgConn
	rows bulkRows // that it sees
}

func (s *filesStory) open(writes ...bulkWrite) *filesTransaction {
	s.t.Helper()
	x := &filesTransaction{s, s.connect(1), s.rows}
	s.t.Cleanup(x.conn.close)
	s.send(x.conn, ownTables)
	x.write(writes...)
	return x
}

func (x *filesTransaction) write(writes ...bulkWrite) {
	x.s.t.Helper()
	for _, w := range writes {
		x.s.send(x.conn, w.text)
	}
	x.rows = x.rows.after(writes...)
}

// startCommit sends COMMIT. The result waits for the answer.
func (x *filesTransaction) startCommit() (wait func() error) {
	done := make(chan error, 1)
	go func() { done <- x.conn.query("COMMIT").err }()
	return func() error {
		err := <-done
		if x.conn.close(); err == nil {
			x.s.rows = x.rows
		}
		return err
	}
}

func (x *filesTransaction) commit() {
	x.s.t.Helper()
	x.s.ok(x.startCommit()())
}

func (s *filesStory) commitAll(writes ...bulkWrite) {
	s.t.Helper()
	s.open(writes...).commit()
}

// mixedWrites insert, update and delete rows, of earlier transactions and of their own.
func (s *filesStory) mixedWrites() []bulkWrite {
	last := 0
	for id := range s.rows {
		last = max(last, id)
	}
	return []bulkWrite{bulkInsert(last+1, filesRows), bulkLower, bulkMove, bulkDelete}
}

// holdFiles has some machines wait before they create the second of their next files, until release is called.
// reached returns once all of them wait.
func (s *filesStory) holdFiles(machines ...int) (reached, release func()) {
	arrived, released := make(chan struct{}, len(machines)), make(chan struct{})
	for _, i := range machines {
		s.machines[i-1].disk.arm(&diskPlan{
			left: 2, only: func(op, name string) bool { return op == "create" && isPreparedFile(name) },
			act: func(string, string) error {
				arrived <- struct{}{}
				<-released
				return nil
			},
		})
	}
	release = sync.OnceFunc(func() { close(released) })
	return func() {
		for range machines {
			select {
			case <-arrived:
			case <-time.After(time.Minute):
				release()
				s.t.Fatal("a replica has not prepared any files")
			}
		}
	}, release
}

func (s *filesStory) running() (machines []int) {
	for _, m := range s.machines {
		if m.alive() != nil {
			machines = append(machines, m.i)
		}
	}
	return machines
}

// watchIngestion returns a function that lists the machines which have ingested rows since. They must not restart.
func (s *filesStory) watchIngestion() (ingesters func() []int) {
	before := map[int]int{}
	for _, i := range s.running() {
		before[i] = s.metric(i, ingestedRows)
	}
	return func() []int {
		return slices.DeleteFunc(s.running(), func(i int) bool { return s.metric(i, ingestedRows) == before[i] })
	}
}

func (s *filesStory) wantMachines(what string, got []int, want ...int) {
	s.t.Helper()
	if !slices.Equal(got, want) {
		s.t.Errorf("the machines %v have %s, want %v", got, what, want)
	}
}

// withStagedFiles lists the running machines that have files which are not part of their stores.
func (s *filesStory) withStagedFiles() []int {
	return slices.DeleteFunc(s.running(), func(i int) bool {
		names, err := s.machines[i-1].alive().fs.List("/data/store")
		s.ok(err)
		return !slices.ContainsFunc(names, isPreparedFile)
	})
}

func (s *filesStory) wantModel(what string, got []string) {
	s.t.Helper()
	if slices.Sort(got); !slices.Equal(got, s.rows.texts()) {
		s.t.Errorf("%s:\n got %q\nwant %q", what, got, s.rows.texts())
	}
}

// wantEqualReplicas compares what the machines store, timestamps and tombstones included.
func (s *filesStory) wantEqualReplicas() {
	s.t.Helper()
	digests, now := map[vnodes.Range][]string{}, time.Now().Unix()
	for _, i := range s.running() {
		sums, err := s.node(i).RangeChecksums(s.t.Context(), "pg", "t", now)
		s.ok(err)
		for _, sum := range sums {
			digests[sum.Range] = append(digests[sum.Range], sum.Digest)
		}
	}
	for r, all := range digests {
		if !slices.Equal(all, slices.Repeat(all[:1], 3)) {
			s.t.Errorf("the replicas of %v have the digests %q, want three equal ones", r, all)
		}
	}
}

// wantSettled checks that all replicas have the committed rows, and that nothing is left of a transaction. The reads at ONE
// come first, because they repair nothing.
func (s *filesStory) wantSettled() {
	s.t.Helper()
	s.wantEqualReplicas()
	bySorted := []string{"SET consistency = one"}
	for a := range bulkGroups {
		bySorted = append(bySorted, fmt.Sprintf(bulkBySorted, a))
	}
	var claims []int
	for _, i := range s.running() {
		r := s.on(i, consistency.One, "SELECT p, id, a, b, u FROM pg.t")
		s.ok(r.Err)
		s.wantModel(fmt.Sprint("at ONE through machine ", i), r.Rows)
		claims = append(claims, s.liveClaimsOf(i, consistency.One, "pg", "t"))
	}
	if slices.Min(claims) != slices.Max(claims) || claims[0] < len(s.rows) { // Those of former values stay until a sweep.
		s.t.Errorf("the machines read %v claims at ONE, for %d rows", claims, len(s.rows))
	}
	for _, i := range s.running() {
		s.wantModel(fmt.Sprint("the sorted index of machine ", i), s.query(i, bySorted...))
		s.wantModel(fmt.Sprint("the unique index of machine ", i), s.query(i, bySorted[0], s.rows.byUnique()))
		s.wantModel(fmt.Sprint("the key's index of machine ", i), s.query(i, bySorted[0], fmt.Sprintf(bulkByKey, s.key)))
		if drafts := s.node(i).MetadataState().Catalog.Drafts(); drafts != nil {
			s.t.Errorf("machine %d has a draft at stage %d", i, drafts[0].Stage())
		}
	}
	if ids := s.query(1, bulkDuplicates); ids != nil {
		s.t.Errorf("the unique index accepts the duplicates %q", ids)
	}
	s.wantMachines("staged files", s.withStagedFiles())
}

// wantIndexesUsed fails if the queries that wantSettled sends to the indexes scan the table instead.
func (s *filesStory) wantIndexesUsed() {
	s.t.Helper()
	for index, text := range map[string]string{
		"t_pkey": fmt.Sprintf(bulkByKey, s.key), "t_sorted": fmt.Sprintf(bulkBySorted, 1), "t_unique": s.rows.byUnique(),
	} {
		if plan := s.query(1, "EXPLAIN "+text); !strings.Contains(fmt.Sprint(plan), index) {
			s.t.Errorf("%s is not in the plan %q", index, plan)
		}
	}
}

// countWrites counts the requests to write rows that arrive from now on.
func (s *filesStory) countWrites() *atomic.Int32 {
	writes := new(atomic.Int32)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.follow = func(d simnet.Delivery) {
		if d.Verb == rpc.VerbWrite && !d.Response {
			writes.Add(1)
		}
	}
	return writes
}

// readTimed reads the table through SQL and then through CQL, and fails if either takes longer than a bound.
func (s *filesStory) readTimed(machine int, bound time.Duration) (sql, cql []string) {
	s.t.Helper()
	begun := time.Now()
	sql = s.query(machine, bulkSelect)
	between := time.Now()
	r := s.on(machine, consistency.Quorum, "SELECT p, id, a, b, u FROM pg.t")
	if s.ok(r.Err); max(between.Sub(begun), time.Since(between)) > bound {
		s.t.Errorf("through machine %d, SQL took %v and CQL %v", machine, between.Sub(begun), time.Since(between))
	}
	slices.Sort(r.Rows)
	return sql, r.Rows
}

func TestReadersDoNotWaitForPreparedFiles(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	tellFiles(t, 3, "id", func(s *filesStory) {
		s.wantIndexesUsed()
		ingesters, x := s.watchIngestion(), s.open(s.mixedWrites()...)
		reached, release := s.holdFiles(1, 2, 3)
		defer release()
		committed := x.startCommit()
		reached()
		time.Sleep(time.Second) // The last writes of the layer arrive.
		writes := s.countWrites()
		for i := 1; i <= 3; i++ { // Together they outlast the lease of the files.
			sql, cql := s.readTimed(i, 200*time.Millisecond)
			s.wantModel("SQL, while the replicas prepare", sql)
			s.wantModel("CQL, while the replicas prepare", cql)
			time.Sleep(afterLease / 3)
		}
		release()
		released := time.Now()
		for sql := s.query(2, bulkSelect); !slices.Equal(sql, x.rows.texts()) && !s.t.Failed(); sql = s.query(2, bulkSelect) {
			if s.wantModel("SQL, during the commit", sql); time.Since(released) > time.Second {
				break
			}
		}
		if waited := time.Since(released); waited > time.Second {
			s.t.Errorf("a reader has not seen the new rows %v after the files were complete", waited)
		}
		s.ok(committed())
		if n := writes.Load(); n > 0 {
			s.t.Errorf("the commit has sent %d writes", n)
		}
		s.wantMachines("ingested", ingesters(), 1, 2, 3)
		s.wantSettled()
	})
}

// A replica that has an older version of a row would give it the timestamp of the newer one, and no repair could undo that.
func TestReplicaThatMissedWritesDoesNotIngest(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	tellFiles(t, 3, "id", func(s *filesStory) {
		for i, missed := range []bulkWrite{bulkLower, bulkDelete, bulkInsert(900, filesRows)} {
			ingesters, x := s.watchIngestion(), s.open(bulkInsert(100*(i+1), filesRows))
			deaf := 2 + i%2
			s.net.Deafen(ip(deaf), rpc.VerbWrite, rpc.VerbRead) // A read would wait for its repair.
			x.write(missed)
			s.interrupted(atCommitted, x.commit, s.net.HealAll)
			time.Sleep(time.Second) // The third replica gets the last writes.
			s.wantMachines("ingested", ingesters(), 1, 5-deaf)
			s.wantSettled()
		}
	})
}

// Each savepoint begins a layer, whose files must hide those of the earlier layers.
func TestLayersOfSavepointsAreIngestedInOrder(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	tellFiles(t, 3, "p, id", func(s *filesStory) {
		for _, writes := range [][]bulkWrite{
			{bulkLower, bulkSavepoint, bulkMove},
			{bulkInsert(100, filesRows), bulkUndone, bulkClear, bulkSavepoint, bulkInsert(200, filesRows), bulkSavepoint, bulkLower},
			{bulkMove, bulkClear, bulkInsert(300, filesRows)},
		} {
			ingesters := s.watchIngestion()
			s.commitAll(writes...)
			time.Sleep(time.Second)
			s.wantMachines("ingested", ingesters(), 1, 2, 3)
			s.wantSettled()
		}
	})
}

// restartAndSettle starts a killed machine, and gives it time for its hints.
func (s *filesStory) restartAndSettle(machine int) {
	s.t.Helper()
	s.start(machine, nil)
	s.wantSettled()
}

func TestKillAfterPreparingLosesNoCommittedRow(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	tellFiles(t, 3, "id", func(s *filesStory) {
		for _, victim := range []int{1, 3} {
			ingesters, x := s.watchIngestion(), s.open(s.mixedWrites()...)
			var err error
			s.interrupted(atCommitted, func() { err = x.startCommit()() }, func() {
				s.wantMachines("staged files", s.withStagedFiles(), 1, 2, 3)
				s.machines[victim-1].crash(disk.Cut{Keep: 100})
			})
			if s.rows = x.rows; (err != nil) != (victim == 1) {
				s.t.Errorf("machine %d was killed, and COMMIT ended with %v", victim, err)
			}
			time.Sleep(afterLease)
			s.wantMachines("ingested", ingesters(), map[int][]int{3: {1, 2}}[victim]...)
			s.wantMachines("staged files", s.withStagedFiles())
			s.wantModel("without the killed machine", s.query(2, bulkSelect))
			s.restartAndSettle(victim)
		}
	})
}

func TestIngestedRowsSurviveAPowerLoss(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	tellFiles(t, 3, "p, id", func(s *filesStory) {
		ingesters := s.watchIngestion()
		s.commitAll(append(s.mixedWrites(), bulkClear)...)
		s.wantMachines("ingested", ingesters(), 1, 2, 3)
		for _, m := range s.machines[:3] {
			m.crash(disk.Cut{})
		}
		s.machines[0].turnOn()
		s.machines[1].turnOn()
		s.restartAndSettle(3)
	})
}

func TestFailedCommitLeavesNoRowAndNoFile(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	tellFiles(t, 3, "id", func(s *filesStory) {
		fail := func(how string, meanwhile func()) {
			x := s.open(append(s.mixedWrites(), bulkWrite{text: "CREATE TABLE " + how + " (k int PRIMARY KEY)"})...)
			reached, release := s.holdFiles(2, 3)
			defer release()
			committed := x.startCommit()
			reached()
			time.Sleep(time.Second)
			s.wantMachines("staged files", s.withStagedFiles(), 1, 2, 3)
			meanwhile()
			if release(); committed() == nil {
				s.t.Fatalf("a transaction has committed although it was %s", how)
			}
		}
		ingesters := s.watchIngestion()
		fail("overtaken", func() { s.ok(s.on(2, consistency.Quorum, "CREATE TABLE pg.overtaken (k int PRIMARY KEY)").Err) })
		s.wantMachines("staged files", s.withStagedFiles()) // They don't wait for the end of their leases.
		s.wantSettled()

		fail("isolated", func() {
			s.sever(true, 1)
			time.Sleep(noticed + 5*time.Second) // The others roll the transaction back.
			s.sever(false, 1)
		})
		time.Sleep(afterLease)
		s.wantSettled()

		fail("killed", func() { s.machines[0].crash(disk.Cut{Keep: 100}) })
		time.Sleep(afterLease)
		s.wantMachines("ingested", ingesters())
		s.restartAndSettle(1)
	})
}

// The new replica has streamed its ranges before the old ones could ingest, so it gets the rows only as writes.
func TestJoinAfterPreparingLosesNoRow(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	for _, ends := range []bool{true, false} {
		tellFiles(t, 3, "id", func(s *filesStory) {
			// With these indexes, the cleanup after the join would also keep the replicas from ingesting.
			s.query(1, "DROP INDEX t_sorted", "DROP INDEX t_unique")
			ingesters, x := s.watchIngestion(), s.open(s.mixedWrites()...)
			s.interrupted(atCommitted, x.commit, func() {
				if !ends {
					s.net.Deafen(ip(4), rpc.VerbStream, rpc.VerbTree)
				}
				s.start(4, nil)
				if st := s.metadata(1); len(st.Members) != 4 || st.Moving() == ends {
					s.t.Errorf("the ring has %d members, and moving is %t", len(st.Members), st.Moving())
				}
				s.wantMachines("staged files", s.withStagedFiles(), 1, 2, 3)
			})
			s.net.HealAll()
			s.awaitRing(4, 0)
			time.Sleep(aMove)
			s.wantMachines("ingested", ingesters())
			s.wantEqualReplicas()
			s.query(1, bulkSorted, bulkUnique)
			time.Sleep(time.Second) // The third replica gets the last claims.
			s.wantSettled()
		})
	}
}

// leastLoaded returns the machine other than the first that is a replica of the fewest ranges.
func (s *filesStory) leastLoaded() int {
	ranges := map[vnodes.HostID]int{}
	for _, r := range s.metadata(1).Ring.Place(vnodes.Replication{Datacenters: map[string]int{"a": 3}}).Ranges() {
		for _, n := range r.Replicas.All() {
			ranges[n.ID]++
		}
	}
	of := func(machine int) int {
		id, _ := memberAt(s.node(1), ip(machine))
		return ranges[id]
	}
	return slices.MinFunc(s.running()[1:], func(i, j int) int { return of(i) - of(j) })
}

// Of three machines, each is a replica of all ranges, so files are not worth preparing. Of seven, one has less than half.
func TestHintsBringADownReplicaTheRowsOfALayer(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	for _, machines := range []int{3, 7} {
		tellFiles(t, machines, "id", func(s *filesStory) {
			down := s.leastLoaded()
			s.kill(down)
			ingesters := s.watchIngestion()
			s.commitAll(s.mixedWrites()...)
			if got := ingesters(); (len(got) > 0) != (machines == 7) {
				s.t.Errorf("of %d machines, %v have ingested", machines, got)
			}
			s.restartAndSettle(down)
		})
	}
}

func TestRewriteIngestsSeveralLayers(t *testing.T) {
	if !inFilesProcess(t) {
		return
	}
	defer faultpoint.LayerFiles.Reset()
	tellFiles(t, 3, "p, id", func(s *filesStory) {
		s.commitAll(s.mixedWrites()...)
		for _, end := range []string{"ROLLBACK", "COMMIT"} {
			faultpoint.LayerFiles.Reset()
			faultpoint.LayerFiles.Switch(true)
			ingesters := s.watchIngestion()
			s.query(1, "BEGIN", fmt.Sprintf(bulkRetype, "bigint")+" USING b - 1", end)
			if end == "COMMIT" {
				s.rows = s.rows.after(bulkLower)
			}
			if layers := faultpoint.LayerFiles.Taken(); layers < 3 {
				s.t.Errorf("the rewrite has prepared %d layers, want at least 3", layers)
			}
			time.Sleep(time.Second)
			s.wantMachines("ingested", ingesters(), 1, 2, 3)
			s.wantSettled()
		}
		s.wantIndexesUsed()
	})
}
