package faults

import (
	"bytes"
	"context"
	bin "encoding/binary"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/cql/conformance"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	fuzzSeed = flag.Uint64("seed", 1, "TestFuzzedNode: seed of the inputs")
	fuzzPort = flag.String("fuzz-port", "", "TestFuzzedNode: fuzz only this port: 9042, 5432 or 8181")
)

const (
	fuzzMemoryLimit  = "512MiB"
	fuzzMostResident = 1 << 30
	// fuzzFewInputs are sent to each target outside a campaign.
	fuzzFewInputs = 20
	// fuzzPatience is how long a connection waits for its answer. Then it hangs up, and the node has to drop the work.
	fuzzPatience = time.Second
	// fuzzRound is how often the keyspace is created anew, because the statements alter and drop its tables.
	fuzzRound = time.Minute
)

const fuzzColumns = `(k int, c int, v int, s text, b blob, f double, de decimal, vi varint, ts timestamp, id uuid, l list<int>,
	m map<text, int>, u frozen<u>, ve vector<float, 3>, PRIMARY KEY (k, c))`

// TestFuzzedNode sends mutated requests to every port, and mutated files in every upload format, all at once. The node
// has to stay alive, within its memory, and without a panic, even one that it recovers from.
func TestFuzzedNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Setenv("GOMEMLIMIT", fuzzMemoryLimit)
	c := e2e.NewCluster(t, 1, map[string]string{"postgres-port": "5432"})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	resetFuzzKeyspace(t, n)
	statements := fuzzStatements(t)
	var fuzzers []*fuzzer
	for _, target := range fuzzTargets(fuzzFiles(t, n)) {
		if *fuzzPort != "" && *fuzzPort != target.port {
			continue
		}
		var name [8]byte
		copy(name[:], strings.TrimPrefix(target.name, "upload "))
		random := rand.New(rand.NewPCG(*fuzzSeed, bin.BigEndian.Uint64(name[:])))
		fuzzers = append(fuzzers, &fuzzer{fuzzTarget: target, mutator: &mutator{random, statements}})
	}
	defer func() {
		if t.Failed() {
			saveEvidence(t, n, fuzzers)
		}
	}()
	for end := time.Now().Add(testscale.Count(0, 0, time.Hour)); ; resetFuzzKeyspace(t, n) {
		ctx, cancel := context.WithTimeout(t.Context(), min(fuzzRound, time.Until(end)))
		var all sync.WaitGroup
		for _, f := range fuzzers {
			all.Go(func() { f.run(ctx, n) })
		}
		all.Wait()
		cancel()
		checkFuzzedNode(t, n)
		awaitNoRequestMemory(t, n)
		if time.Now().After(end) {
			break
		}
	}
	for _, f := range fuzzers {
		if t.Logf("%-14s %7d inputs, %6d succeeded, %5d unanswered", f.name, f.sent, f.succeeded, f.unanswered); f.succeeded == 0 {
			t.Errorf("no input of %s reached beyond the decoder", f.name)
		}
	}
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT key FROM system.local"), []string{"local"})
}

// fuzzer feeds one target, over one connection at a time.
type fuzzer struct {
	fuzzTarget
	*mutator
	sent, succeeded, unanswered int
	recent                      [4][]byte
}

// needsMore reports whether the target gets more inputs although the time is up. On a busy machine few are answered.
func (f *fuzzer) needsMore() bool {
	return f.sent < fuzzFewInputs || f.succeeded == 0 && f.sent < 10*fuzzFewInputs
}

// run stops early once the node has failed, so that the inputs which did that are still in recent.
func (f *fuzzer) run(ctx context.Context, n *localcluster.Node) {
	for (f.needsMore() || ctx.Err() == nil) && residentPeak(n) < fuzzMostResident {
		conn, err := net.Dial("tcp", net.JoinHostPort(n.Address, f.port))
		if err != nil {
			return
		}
		input := f.input(f.mutator)
		f.recent[f.sent%len(f.recent)] = input
		f.sent++
		_ = conn.SetDeadline(time.Now().Add(fuzzPatience))
		_, _ = conn.Write(input) // the node may refuse it before its end
		answer, err := f.read(conn)
		_ = conn.Close()
		if bytes.Contains(answer, []byte(f.success)) {
			f.succeeded++
		} else if os.IsTimeout(err) {
			f.unanswered++
		}
	}
}

// readUntilClosed returns the beginning of the answer of a protocol that hangs up after it.
func readUntilClosed(conn net.Conn) ([]byte, error) {
	answer, err := io.ReadAll(io.LimitReader(conn, 1<<20))
	if err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	return answer, err
}

// readCQL returns the opcodes of the answers to STARTUP and one request.
func readCQL(conn net.Conn) (opcodes []byte, err error) {
	frames := wire.NewFrameReader(conn, 256<<20)
	for range 2 {
		h, _, err := frames.Next()
		if err != nil {
			return opcodes, err
		}
		opcodes = append(opcodes, h.Op.String()...)
	}
	return opcodes, nil
}

var highWaterMark = regexp.MustCompile(`VmHWM:\s*(\d+)`)

// residentPeak is the most memory that the node has held, in bytes; 0 if it has ended.
func residentPeak(n *localcluster.Node) (peak int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	if found := highWaterMark.FindSubmatch(status); found != nil {
		_, _ = fmt.Sscan(string(found[1]), &peak)
	}
	return peak << 10
}

var panicLine = regexp.MustCompile(`(?m)^.*(level=ERROR.*panic|^panic: |^fatal error: ).*$`)

// checkFuzzedNode ends the test if the node has failed.
func checkFuzzedNode(t *testing.T, n *localcluster.Node) {
	t.Helper()
	log, peak := e2e.ReadLog(t, n), residentPeak(n)
	panicked := panicLine.FindString(log)
	t.Logf("at most %d MiB resident", peak>>20)
	if peak == 0 || peak >= fuzzMostResident || panicked != "" {
		t.Fatalf("the node died, passed its memory limit or panicked\n%.2000s", panicked)
	}
}

// saveEvidence saves the last inputs, and the node's log with the stacks of its goroutines.
func saveEvidence(t *testing.T, n *localcluster.Node, fuzzers []*fuzzer) {
	t.Helper()
	if n.Running() && syscall.Kill(n.Pid(), syscall.SIGQUIT) == nil {
		<-n.Exited()
	}
	dir, err := os.MkdirTemp("", "nodedb-fuzz-")
	if err != nil {
		t.Fatal(err)
	}
	saved := map[string][]byte{"log": []byte(e2e.ReadLog(t, n))}
	for _, f := range fuzzers {
		for i, input := range f.recent {
			saved[fmt.Sprint(strings.TrimPrefix(f.name, "upload "), "-", i)] = input
		}
	}
	for name, content := range saved {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Error(err)
		}
	}
	t.Logf("the node's log and the last inputs are in %s", dir)
}

// awaitNoRequestMemory waits until the node has dropped the work of the clients that hung up, and released its memory.
// SQL results rightly outlive their connections, because a driver may ask for the next page on another.
func awaitNoRequestMemory(t *testing.T, n *localcluster.Node) {
	t.Helper()
	e2e.Eventually(t, func() string {
		used, ofResults := e2e.MetricOf(t, n, "nodedb_request_memory_bytes"), e2e.MetricOf(t, n, "nodedb_sql_results_memory_bytes")
		if used > ofResults {
			return fmt.Sprintf("all clients are gone, and requests hold %v bytes, of which results have %v", used, ofResults)
		}
		return ""
	})
}

func resetFuzzKeyspace(t *testing.T, n *localcluster.Node) {
	t.Helper()
	c := e2e.Dial(t, n)
	e2e.Exec(t, c, "DROP KEYSPACE IF EXISTS fuzz", "CREATE KEYSPACE fuzz WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TYPE fuzz.u (a int, b text)", "CREATE TABLE fuzz.t "+fuzzColumns, "CREATE TABLE fuzz.uploads "+fuzzColumns, "CREATE INDEX ON fuzz.t (v)")
	createFuzzSQLTable(t, n)
	for i := range 20 {
		e2e.Exec(t, c, fmt.Sprintf(`INSERT INTO fuzz.t (k, c, v, s, b, f, de, vi, ts, id, l, m, u, ve) VALUES (%d, %d, %[2]d, 'a "b", c', 0xcafe, 1.5, 1.50,
			12345678901234567890123, '2024-02-29', uuid(), [1, 2], {'x': 7}, {a: 1, b: 'b'}, [1, 2, 3])`, i%3, i))
	}
	_ = c.Close()
}

// fuzzFiles returns the table in each file format.
func fuzzFiles(t *testing.T, n *localcluster.Node) map[string][]byte {
	files := map[string][]byte{}
	for _, ending := range []string{"csv", "tsv", "json", "parquet", "xlsx"} {
		path := filepath.Join(t.TempDir(), "t."+ending)
		e2e.Operate(t, 0, "", "unload", path, n.Address, "--table", "fuzz.t")
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[ending] = content
	}
	return files
}

var (
	statementLine = regexp.MustCompile(`(?m)^(?:> )?(\(?(?:SELECT|WITH|EXPLAIN|INSERT|UPDATE|DELETE|BEGIN|DESCRIBE|CREATE (?:TABLE|TYPE|INDEX|FUNCTION)) .{1,600})$`)
	tableName     = regexp.MustCompile(`\b(FROM|JOIN|INTO|UPDATE|TABLE|TYPE|ON|FUNCTION) ([a-z]\w*)\b( |$|\))`)
)

// fuzzStatements returns the statements of the SQL and conformance tests, aimed at the keyspace fuzz. SQL's are repeated,
// because there are fewer of them.
func fuzzStatements(t *testing.T) (statements []string) {
	for pattern, times := range map[string]int{"sql/*.txt": 20, "conform/*.txt": 1} {
		files, _ := filepath.Glob("../../../../testdata/" + pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range statementLine.FindAllSubmatch(text, 40*times) {
				statements = append(statements, slices.Repeat([]string{string(found[1])}, times)...)
			}
		}
	}
	for _, step := range conformance.Random(1, 200) {
		statements = append(statements, step.Statement)
	}
	for i, s := range statements {
		statements[i] = tableName.ReplaceAllString(s, "$1 fuzz.$2$3")
	}
	slices.Sort(statements)
	return append(statements, slices.Repeat(soundStatements, 2*len(statements)/len(soundStatements))...)
}

// soundStatements run as they are on the tables of the keyspace fuzz, so that their mutations reach the executors. They are
// two thirds of all.
var soundStatements = []string{
	"SELECT * FROM fuzz.t WHERE k = 1 AND c > 1 ORDER BY c DESC LIMIT 5",
	"SELECT JSON s, l, m['x'], u.a, ve, writetime(v) FROM fuzz.t WHERE k IN (0, 1) AND c != 3",
	"SELECT k, max(s), sum(de), avg(vi * 2), count(*) FROM fuzz.t GROUP BY k",
	"SELECT to_json(u), mask_inner(s, 1, 1), CAST(de AS text), vi + 1, blob_as_text(0x61) FROM fuzz.t WHERE v = 1",
	"SELECT s, similarity_cosine(ve, [1, 2, 3]), map_keys(m) FROM fuzz.t WHERE l CONTAINS 1 AND f > 1.0 ALLOW FILTERING",
	"INSERT INTO fuzz.t (k, c, s, de, vi, l, m, u) VALUES (1, 30, 'a', 1.5, 7, [1, 2], {'a': 1}, {a: 1, b: 'b'}) USING TTL 9",
	`INSERT INTO fuzz.t JSON '{"k": 2, "c": 31, "de": 1.5, "l": [1, 2], "u": {"a": 1}}'`,
	"UPDATE fuzz.t SET l = l + [3], m['y'] = 2, s = 'b' WHERE k = 1 AND c = 1 IF v = 1",
	"BEGIN BATCH UPDATE fuzz.t SET l[0] = 1 WHERE k = 2 AND c = 2; DELETE FROM fuzz.t WHERE k = 2 AND c > 40; APPLY BATCH",
	"SELECT a.s || b.s, round(a.de * b.vi, 2), a.ts + INTERVAL '1 day' FROM fuzz.t a JOIN fuzz.t b ON a.c = b.v ORDER BY 1",
	"SELECT s, rank() OVER (PARTITION BY k ORDER BY s), sum(de) OVER (ORDER BY c ROWS 2 PRECEDING) FROM fuzz.t x",
	"SELECT upper(s), string_agg(s, ','), count(DISTINCT de) FROM fuzz.t x GROUP BY 1 HAVING count(*) > 0",
	"WITH w AS (SELECT i, repeat('a', i) AS s FROM generate_series(1, 9) i) SELECT s FROM w UNION SELECT s FROM fuzz.t",
	"SELECT lpad(s, 9, 'x'), regexp_replace(s, 'b', 'c'), substr(s, 2, 3), power(f, 2) FROM fuzz.t x WHERE s LIKE 'a%'",
	"SELECT c FROM fuzz.t x WHERE v IN (SELECT c FROM fuzz.t) OR EXISTS (SELECT 1 FROM fuzz.t y WHERE y.k = x.c)",
}
