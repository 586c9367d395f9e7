package measure

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// changeCost is the length of each measurement, in seconds.
const changeCost = 8

// BenchmarkChangeLogCost measures change logs on three nodes. It fails only for lost or repeated changes.
func BenchmarkChangeLogCost(b *testing.B) {
	long := time.Duration(changeCost) * time.Second
	c := e2e.StartCluster(b, 3)
	e2e.Exec(b, e2e.Dial(b, c.Nodes[0]), "CREATE KEYSPACE cost"+e2e.SimpleRF3)
	b.Run("idle", func(b *testing.B) { measureIdleConsumer(b, c) })
	b.Run("whole-rows", func(b *testing.B) { measureWholeRows(b, c) })
	b.Run("past", func(b *testing.B) { measureReadsOfThePast(b, c, long) })
	b.Run("delay", func(b *testing.B) { measureDelay(b, c, "steady", long, func() {}) })
	b.Run("inserts", func(b *testing.B) {
		for range 3 {
			plain, logged := benchInserts(b, c, "insert"), benchInserts(b, c, "insert-cdc")
			b.ReportMetric(logged.Rate/plain.Rate, "rate-ratio")
			b.Logf("%.0f inserts/s at %.1f µs of CPU; logged %.0f/s (%.2fx) at %.1f µs", plain.Rate, plain.CPU,
				logged.Rate, logged.Rate/plain.Rate, logged.CPU)
			measureCatchUp(b, c, logged.Operations)
		}
	})
	b.Run("death", func(b *testing.B) { measureDelay(b, c, "death", 4*long, func() { e2e.Kill(b, c.Nodes[2]) }) })
}

type insertRun struct {
	Operations int     `json:"operations"`
	Rate       float64 `json:"ops_per_second"`
	CPU        float64 `json:"server_cpu_us_per_op"`
}

func benchInserts(t testing.TB, c *localcluster.Cluster, workload string) insertRun {
	args := []string{"bench", "--json", "--quiet", "--only", workload, "--warmup", "0", "--seconds", fmt.Sprint(changeCost)}
	for _, n := range c.Nodes {
		args = append(args, n.CQL())
	}
	out, err := exec.CommandContext(t.Context(), e2e.Binary(), args...).Output()
	var report struct{ Results []insertRun }
	if err != nil || json.Unmarshal(out, &report) != nil || len(report.Results) != 1 {
		t.Fatalf("bench: %v: %s", err, out)
	}
	return report.Results[0]
}

// followFeed calls f with each change of a feed, until it returns false or the feed ends.
func followFeed(ctx context.Context, url string, f func(line []byte) bool) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	lines := bufio.NewScanner(response.Body)
	for lines.Buffer(make([]byte, 1<<20), 1<<20); lines.Scan(); {
		switch line := lines.Bytes(); {
		case response.StatusCode != http.StatusOK || bytes.HasPrefix(line, []byte(`{"error"`)):
			return fmt.Errorf("the feed failed: %s", line)
		case bytes.HasPrefix(line, []byte(`{"op"`)) && !f(line):
			return nil
		}
	}
	return lines.Err()
}

// measureCatchUp reads the whole log twice. The first time includes the wait for what was not published yet.
func measureCatchUp(t testing.TB, c *localcluster.Cluster, written int) {
	for _, what := range []string{"right after the load", "again"} {
		begun, count := time.Now(), 0
		url := c.Nodes[0].URL("/v1/changes/nodedb_bench.logged_rows?from=earliest&to=now")
		if err := followFeed(t.Context(), url, func([]byte) bool { count++; return true }); err != nil {
			t.Fatal(err)
		}
		if count < written || count > written+64 { // inserts that were in flight at the end are not counted
			t.Errorf("the log has %d changes for %d inserts", count, written)
		}
		t.Logf("%s, a consumer reads %d changes at %.0f/s", what, count, float64(count)/time.Since(begun).Seconds())
	}
}

// measureDelay writes 500 rows a second, and measures the time from sending each to its arrival at a consumer.
// disturb runs after a quarter of the time.
func measureDelay(b *testing.B, c *localcluster.Cluster, table string, long time.Duration, disturb func()) {
	const interval = 2 * time.Millisecond
	client, total := e2e.Dial(b, c.Nodes[0]), int(long/interval)
	e2e.Exec(b, client, "CREATE TABLE cost."+table+" (k int PRIMARY KEY, sent bigint) WITH cdc = true")
	var delays []time.Duration
	var work sync.WaitGroup
	work.Go(func() {
		url, seen := c.Nodes[1].URL("/v1/changes/cost."+table+"?from=earliest"), map[int]bool{}
		err := followFeed(e2e.Deadline(b, long+e2e.Wait), url, func(line []byte) bool {
			var event struct {
				After struct {
					K    int
					Sent json.Number
				}
			}
			err := json.Unmarshal(line, &event)
			sent, _ := event.After.Sent.Int64() // 0 makes the delay absurd
			if err != nil || seen[event.After.K] {
				b.Errorf("a broken or repeated change: %s", line)
			}
			seen[event.After.K], delays = true, append(delays, time.Since(time.UnixMicro(sent)))
			return len(seen) < total
		})
		if err != nil || len(seen) < total {
			b.Errorf("%d of %d changes arrived: %v", len(seen), total, err)
		}
	})
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for k := range total {
		if <-tick.C; k == total/4 {
			disturb()
		}
		work.Go(func() {
			insert := fmt.Sprintf("INSERT INTO cost.%s (k, sent) VALUES (%d, %d)", table, k, time.Now().UnixMicro())
			if _, err := client.Query(b.Context(), insert, &wire.Params{Consistency: uint16(consistency.Quorum)}); err != nil {
				b.Error(err)
			}
		})
	}
	if work.Wait(); !b.Failed() {
		slices.Sort(delays)
		b.ReportMetric(e2e.Millis(delays[total*99/100]), "p99-ms")
		b.Logf("from write to consumer: median %v, p99 %v, maximum %v", delays[total/2], delays[total*99/100], delays[total-1])
	}
}

// measureReadsOfThePast compares reads of rows with ten versions, as of a time, with reads at QUORUM.
func measureReadsOfThePast(b *testing.B, c *localcluster.Cluster, long time.Duration) {
	const rows, versions = 1000, 10
	client, quorum := e2e.Dial(b, c.Nodes[0]), uint16(consistency.Quorum)
	e2e.Exec(b, client, "CREATE TABLE cost.past (k text PRIMARY KEY, v text) WITH history = '1d'")
	inParallel := func(clients int, f func(client int)) {
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() { f(i) })
		}
		all.Wait()
	}
	inParallel(rows, func(k int) {
		for v := range versions {
			e2e.ExecIn(b, client, fmt.Sprintf("INSERT INTO cost.past (k, v) VALUES ('%d', '%0100d')", k, v))
		}
	})
	asOf := "AS OF SYSTEM TIME '" + time.Now().UTC().Format(time.RFC3339Nano) + "'"
	for _, clients := range []int{1, 64} {
		var reads [2]int
		var cpu [2]time.Duration
		for round := range 8 {
			statement, err := client.Prepare(b.Context(), "SELECT v FROM cost.past "+[]string{"", asOf}[round%2]+" WHERE k = ?")
			if err != nil {
				b.Fatal(err)
			}
			before, until, counts := cpuOf(b, c), time.Now().Add(long/8), make([]int, clients)
			inParallel(clients, func(i int) {
				for ; time.Now().Before(until) && !b.Failed(); counts[i]++ {
					key := fmt.Append(nil, (i*31+counts[i])%rows)
					result, err := client.Execute(b.Context(), statement, &wire.Params{Consistency: quorum, Values: [][]byte{key}})
					if err != nil || !result.Next() || !bytes.HasSuffix(result.Row()[0], fmt.Append(nil, versions-1)) {
						b.Errorf("row %s lacks its last version: %v", key, err)
					}
				}
			})
			for _, n := range counts {
				reads[round%2] += n
			}
			cpu[round%2] += cpuOf(b, c) - before
		}
		now, past := cpu[0]/time.Duration(reads[0]), cpu[1]/time.Duration(reads[1])
		b.ReportMetric(float64(past)/float64(now), fmt.Sprintf("cpu-ratio-%d-in-flight", clients))
		b.Logf("%d in flight: AS OF takes %.2fx the time of a QUORUM read, and %v of CPU against %v (%.2fx)", clients,
			float64(reads[0])/float64(reads[1]), past, now, float64(past)/float64(now))
	}
}

// measureIdleConsumer compares the nodes' CPU time in quiet periods without and with a consumer.
func measureIdleConsumer(b *testing.B, c *localcluster.Cluster) {
	const quiet = 50 * time.Second
	e2e.Exec(b, e2e.Dial(b, c.Nodes[0]), "CREATE TABLE cost.idle (k int PRIMARY KEY) WITH cdc = true")
	share := func() float64 {
		e2e.Pass(12 * time.Second)
		before := cpuOf(b, c)
		e2e.Pass(quiet)
		return 100 * (cpuOf(b, c) - before).Seconds() / quiet.Seconds() / float64(len(c.Nodes))
	}
	without := share()
	ctx, stop := context.WithCancel(b.Context())
	ended := make(chan error)
	go func() {
		ended <- followFeed(ctx, c.Nodes[0].URL("/v1/changes/cost.idle"), func([]byte) bool { return true })
	}()
	with := share()
	if stop(); !errors.Is(<-ended, context.Canceled) {
		b.Error("the feed has ended by itself")
	}
	b.Logf("a node takes %.2f%% of a core without a consumer, and %.2f%% with an idle one", without, with)
}

// measureWholeRows reads inserts, a snapshot, and updates of a few rows.
func measureWholeRows(b *testing.B, c *localcluster.Cluster) {
	const rows = 50_000
	n := c.Nodes[0]
	e2e.Exec(b, e2e.Dial(b, n), "CREATE TABLE cost.whole (k int PRIMARY KEY, v int) WITH cdc = {'enabled': true, 'whole_rows': true}")
	read := func(what, from string) {
		e2e.Pass(2 * time.Second)
		begun, count := time.Now(), 0
		if err := followFeed(b.Context(), n.URL("/v1/changes/cost.whole?to=now&from="+from), func([]byte) bool { count++; return true }); err != nil {
			b.Fatal(err)
		}
		b.Logf("%s: %d events at %.0f/s", what, count, float64(count)/time.Since(begun).Seconds())
	}
	write := func(keys int) {
		update := e2e.AtQuorum(b, n, "UPDATE cost.whole SET v = ? WHERE k = ?")
		var writers sync.WaitGroup
		for w := range 50 {
			writers.Go(func() {
				for i := w; i < rows; i += 50 {
					if _, err := update(types.AppendInt32(nil, int32(i)), types.AppendInt32(nil, int32(i%keys))); err != nil {
						b.Error(err)
					}
				}
			})
		}
		writers.Wait()
	}
	write(rows)
	read("new rows", "earliest")
	read("snapshot", "snapshot")
	from := time.Now().UTC().Format(time.RFC3339Nano)
	write(50)
	read("updates of 50 rows", from)
}
