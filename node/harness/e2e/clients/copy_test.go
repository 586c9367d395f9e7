package clients

import (
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// flightColumns are those of the CSV of the flights.
const flightColumns = "year,month,day,dep_time,sched_dep_time,dep_delay,arr_time,sched_arr_time,arr_delay,carrier,flight,tailnum,origin,dest,air_time,distance,hour,minute,time_hour"

// createFlights makes a table of the flights, of a row each.
func createFlights(t *testing.T, c *localcluster.Cluster, table string) {
	t.Helper()
	kinds := map[string]string{"carrier": "text", "tailnum": "text", "origin": "text", "dest": "text", "time_hour": "timestamp"}
	def := "CREATE TABLE " + table + " ("
	for _, name := range strings.Split(flightColumns, ",") {
		kind := kinds[name]
		if kind == "" {
			kind = "int"
		}
		def += name + " " + kind + ", "
	}
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), def+"PRIMARY KEY ((origin, month, day), sched_dep_time, carrier, flight))")
}

// TestShellCopy brings the flights into a table by the shell's COPY FROM and out by COPY TO, as TestClients does by cqlsh's: the same rows, whatever their
// order. It takes a few; with -clients shell, or all, all of them.
func TestShellCopy(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	lines := 2000
	if run, short := clientAsked("shell"); run && !short {
		lines = 0
	}
	c := e2e.StartCluster(t, 3)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE sh"+e2e.SimpleRF3)
	createFlights(t, c, "sh.flights")
	source, copied := flightsFile(t, lines), filepath.Join(t.TempDir(), "copy.csv")
	want := checksumOf(t, source)
	const options = " WITH HEADER = true AND NULL = 'NA'"
	began := time.Now()
	copyByShell(t, c, "COPY sh.flights ("+flightColumns+") FROM '"+source+"'"+options)
	loaded := time.Now()
	if got := e2e.Ask(t, c.Nodes[1], consistency.Quorum, "SELECT count(*) FROM sh.flights"); !slices.Equal(got, []string{strconv.Itoa(want.rows)}) {
		t.Errorf("%v rows in the table, want %d", got, want.rows)
	}
	counted := time.Now()
	copyByShell(t, c, "COPY sh.flights ("+flightColumns+") TO '"+copied+"'"+options)
	exported := time.Now()
	if got := checksumOf(t, copied); got != want {
		t.Errorf("%d rows came out, %d went in; or they are others", got.rows, want.rows)
	}
	t.Logf("COPY FROM %d rows in %.1f s, COPY TO in %.1f s, checksums equal", want.rows, loaded.Sub(began).Seconds(), exported.Sub(counted).Seconds())
}

// copyTimeout of one COPY.
const copyTimeout = 5 * time.Minute

func copyByShell(t *testing.T, c *localcluster.Cluster, statement string) {
	t.Helper()
	cmd := exec.CommandContext(e2e.Deadline(t, copyTimeout), e2e.Binary(), "shell", e2e.CQLHost(c.Nodes[0]), "-e", "CONSISTENCY QUORUM; "+statement)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", statement, err, out)
	}
}

// contents is what a CSV file of flights holds: rows, without the header, and a sum over their hashes that is the same in any order of them.
type contents struct {
	rows int
	sum  [sha256.Size]byte
}

func checksumOf(t *testing.T, file string) (c contents) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	records, err := csv.NewReader(bytes.NewReader(raw)).ReadAll()
	if err != nil || len(records) < 1 || strings.Join(records[0], ",") != flightColumns {
		t.Fatalf("%s: %v, or its header isn't the flights'", file, err)
	}
	for _, r := range records[1:] {
		at := &r[len(r)-1] // the shell writes a moment in a form of its own
		for _, form := range []string{time.RFC3339, "2006-01-02 15:04:05.999999-0700"} {
			if moment, err := time.Parse(form, *at); err == nil {
				*at = moment.UTC().Format(time.RFC3339)
			}
		}
		c.rows++
		for i, b := range sha256.Sum256([]byte(strings.Join(r, "\x00"))) {
			c.sum[i] += b // no carry: each byte is a sum of its own
		}
	}
	return c
}

// TestCopyBack takes a value of each type, and what could pass for something else, out by COPY TO and in again by COPY FROM and by load: the rows are equal.
func TestCopyBack(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.StartCluster(t, 1)
	n := c.Nodes[0]
	columns := []string{"a ascii", "b blob", "c boolean", "d date", "e decimal", "f double", "g duration", "h float", "i inet", "j int", "l list<text>", "m map<text, int>",
		"n smallint", "o set<timestamp>", "p frozen<tuple<int, text>>", "q text", "r time", "s timestamp", "t timeuuid", "u uuid", "v varint", "w vector<float, 2>", "x frozen<cb.pair>",
		"y tinyint", "z bigint"}
	conn := e2e.Dial(t, n)
	e2e.Exec(t, conn, "CREATE KEYSPACE cb WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TYPE cb.pair (x int, y text)")
	for _, table := range []string{"one", "two", "three"} {
		e2e.Exec(t, conn, "CREATE TABLE cb."+table+" (k text, ck text, "+strings.Join(columns, ", ")+", PRIMARY KEY (k, ck))")
	}
	for i, row := range []string{
		`"a": "NA", "b": "0x00ff", "c": true, "d": "1850-02-28", "e": "1.250", "f": 1.5e300, "g": "1y2mo3d4h5m6s7ms8us9ns", "h": 0.1, "i": "::1", "j": -5, "l": ["a, 'b'", "\\n", ""],
			"m": {"x\ny": 1}, "n": 32767, "o": ["2024-05-06 07:08:09.123Z"], "p": [1, "a"], "q": "NULL", "r": "07:08:09.123456789", "s": "2024-05-06 07:08:09.123Z",
			"t": "50554d6e-29bb-11e5-b345-feff819cdc9f", "u": "a9e6c1a0-4f0c-4b52-9c0b-0a8b7f8f7d7e", "v": 123456789012345678901234567890, "w": [0.5, -1], "x": {"x": 1, "y": "z"}, "y": -128, "z": 9007199254740993`,
		`"a": "", "b": "0x", "d": "+12024-01-01", "e": "1E+5", "f": "NaN", "h": "-Infinity", "i": "10.0.0.1", "q": "", "s": "+12024-01-01", "l": [], "p": [null, null], "x": {"x": null, "y": "\\\"q\\\""}`,
		`"q": "C:\\new \"x\""`, `"q": " two\r\nlines "`, `"q": "Total"`, `"e": "0.001"`, `"q": "-"`,
	} {
		e2e.Exec(t, conn, fmt.Sprintf(`INSERT INTO cb.one JSON '{"k": "%d", "ck": "%s", %s}'`, i, []string{"ck", "", "Total"}[i%3], strings.ReplaceAll(row, "'", "''")))
	}
	e2e.Exec(t, conn, "INSERT INTO cb.one (k, ck) VALUES ('Total', '')", "INSERT INTO cb.one (k, ck) VALUES ('k', 'ck')")
	want := e2e.Ask(t, n, consistency.One, "SELECT * FROM cb.one")
	for _, with := range []string{"", " WITH HEADER = true", " WITH DELIMITER = ';'", " WITH HEADER = true AND DELIMITER = '\t' AND NULL = 'NULL'"} {
		file := filepath.Join(t.TempDir(), "out.csv")
		copyByShell(t, c, "COPY cb.one TO '"+file+"'"+with)
		copyByShell(t, c, "TRUNCATE cb.two; COPY cb.two FROM '"+file+"'"+with)
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT * FROM cb.two"), want)
	}
	file := filepath.Join(t.TempDir(), "out.csv")
	copyByShell(t, c, "COPY cb.one TO '"+file+"' WITH HEADER = true")
	if out, status := e2e.Run(t, nil, "load", file, "--table", "cb.three", e2e.CQLHost(n)); status != 0 {
		t.Errorf("status %d: %s", status, out)
	}
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT * FROM cb.three"), want)
}
