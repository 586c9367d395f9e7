package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// feedLine is any line of a change feed.
type feedLine struct {
	changefeed.Event
	Resolved *time.Time
	End      bool
	Schema   json.RawMessage
	Error    json.RawMessage
}

// consumer follows the log of a table with the columns p, c, v and w, and keeps a copy of it.
type consumer struct {
	s        story
	table    string
	position string
	events   []changefeed.Event
}

// catchUp reads through a machine up to now. It reports whether it got there.
func (c *consumer) catchUp(machine int) bool {
	c.s.t.Helper()
	status, body := c.s.get(ip(machine), "/v1/changes/"+c.table+"?to=now&from="+c.position)
	if status != http.StatusOK {
		if status < http.StatusInternalServerError {
			c.s.t.Fatalf("status %d: %s", status, body)
		}
		return false
	}
	for text := range strings.Lines(body) {
		var line feedLine
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if decoder.DisallowUnknownFields(); decoder.Decode(&line) != nil {
			c.s.t.Fatalf("the line %s is not as documented", text)
		}
		if line.Op != "" {
			if c.events = append(c.events, line.Event); line.Position != "" && len(c.position) == len(line.Position) && line.Position <= c.position {
				c.s.t.Errorf("this event is not after the position %s: %s", c.position, text)
			}
		}
		if line.Position != "" {
			c.position = line.Position
		}
		if line.End {
			return true
		}
	}
	return false
}

func (c *consumer) mustCatchUp(machine int) {
	c.s.t.Helper()
	if !c.catchUp(machine) {
		c.s.t.Fatalf("the feed of %s did not reach its end", c.table)
	}
}

func number(v any) int {
	n, _ := v.(json.Number).Int64()
	return int(n)
}

// copiedCell is a number or null in a consumer's copy.
type copiedCell struct {
	timestamp, expiry int64
	value             string
}

// wins applies the manual's rules. Two coordinators may give the same timestamp, most of all after a restart.
func (a copiedCell) wins(b copiedCell) bool {
	if a.timestamp != b.timestamp {
		return a.timestamp > b.timestamp
	}
	if a.value == "null" || b.value == "null" {
		return b.value != "null"
	}
	if a.expiry != b.expiry {
		return a.expiry > b.expiry
	}
	return uint32(number(json.Number(a.value))) > uint32(number(json.Number(b.value)))
}

// rowsAt replays the events up to a time, and returns the rows as SELECT p, c, v, w shows them.
func (c *consumer) rowsAt(at time.Time) (rows []string) {
	cells, deletions := map[[2]int]map[string]copiedCell{}, []changefeed.Event(nil)
	for _, e := range c.events {
		switch {
		case e.Source.TsUs > at.UnixMicro():
		case e.Op == "t":
			clear(cells)
			deletions = nil
		case e.Op == "d":
			deletions = append(deletions, e)
		default:
			key := [2]int{number(e.Key["p"]), number(e.Key["c"])}
			if cells[key] == nil {
				cells[key] = map[string]copiedCell{}
			}
			written := maps.Clone(e.After)
			if delete(written, "p"); e.Op != "c" && !e.Inserted {
				delete(written, "c") // which stands for the row marker
			}
			for name, value := range written {
				now := copiedCell{e.Timestamp, e.ExpiresAt, strings.Replace(fmt.Sprint(value), "<nil>", "null", 1)}
				if was, ok := cells[key][name]; !ok || now.wins(was) {
					cells[key][name] = now
				}
			}
		}
	}
	for key, row := range cells {
		shown, live := map[string]string{"v": "null", "w": "null"}, false
		for name, cell := range row {
			deleted := slices.ContainsFunc(deletions, func(e changefeed.Event) bool { return e.Timestamp >= cell.timestamp && covers(&e, key) })
			if !deleted && cell.value != "null" && (cell.expiry == 0 || at.Unix() < cell.expiry) {
				shown[name], live = cell.value, true
			}
		}
		if live {
			rows = append(rows, fmt.Sprintf("%d|%d|%s|%s", key[0], key[1], shown["v"], shown["w"]))
		}
	}
	slices.Sort(rows)
	return rows
}

func covers(deletion *changefeed.Event, key [2]int) bool {
	switch r := deletion.Range; {
	case number(deletion.Key["p"]) != key[0]:
		return false
	case r != nil:
		return (r.Start == nil || key[1] > number(r.Start["c"]) || r.StartInclusive && key[1] == number(r.Start["c"])) &&
			(r.End == nil || key[1] < number(r.End["c"]) || r.EndInclusive && key[1] == number(r.End["c"]))
	}
	return deletion.Scope == "partition" || number(deletion.Key["c"]) == key[1]
}

// wantCopy compares the copy with the table.
func (c *consumer) wantCopy() {
	c.s.t.Helper()
	want := c.s.must(consistency.All, "SELECT p, c, v, w FROM "+c.table)
	if got := c.rowsAt(time.Now().Add(time.Second)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		c.s.t.Errorf("the log of %s replays to\n%q, but the table has\n%q", c.table, got, want)
	}
}

// wantPast compares a read of the past with the log.
func (c *consumer) wantPast(at time.Time) {
	c.s.t.Helper()
	got := c.s.must(consistency.Quorum, fmt.Sprintf("SELECT p, c, v, w FROM %s AS OF SYSTEM TIME '%s'", c.table, at.Format(time.RFC3339Nano)))
	if want := c.rowsAt(at); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		c.s.t.Errorf("as of %v, %s has\n%q, but its log replays to\n%q", at, c.table, got, want)
	}
}

// brief returns the events since some number, without their sources, positions and timestamps.
func (c *consumer) brief(from int) (lines []string) {
	for _, e := range c.events[from:] {
		line := e.Op + " " + e.Scope
		for _, part := range []any{e.Before, e.After, e.Elements, e.Range} {
			if text, _ := json.Marshal(part); string(text) != "null" {
				line += " " + strings.ReplaceAll(string(text), `"`, "")
			}
		}
		if e.TTL != 0 {
			line += fmt.Sprint(" ttl ", e.TTL)
		}
		lines = append(lines, line)
	}
	return lines
}

func TestEventsOfEachStatement(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TYPE check.point (x int, y text)
			CREATE TABLE check.e (p int, c int, d decimal, s text STATIC, v text, tags set<text>, m map<int, text>, at point, \
				PRIMARY KEY (p, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC) AND cdc = {'enabled': true, 'streams': 3}`)
		c := &consumer{s: s, table: "check.e", position: "earliest"}
		for i, step := range [][]string{
			{"INSERT INTO check.e (p, c, d, v, tags) VALUES (1, 2, 1.50, 'a', {'x'}) USING TTL 90",
				"c row {c:2,d:1.50,p:1,tags:[x],v:a} {tags:{cleared:true,put:[x],removed:[]}} ttl 90"},
			{"UPDATE check.e SET s = 'b', v = null, tags = tags - {'x'}, m[1] = 'y', at.y = 'z' WHERE p = 1 AND c = 2 AND d = 3",
				"u static {p:1,s:b}",
				"u row {c:2,d:3,p:1,v:null} {at:{cleared:false,put:[[y,z]],removed:[]},m:{cleared:false,put:[[1,y]],removed:[]},tags:{cleared:false,put:[],removed:[x]}}"},
			{"UPDATE check.e SET v = 'c' WHERE p = 1 AND c = 2 AND d = 3 IF v = 'no'"},
			{"UPDATE check.e SET v = 'c' WHERE p = 1 AND c = 2 AND d = 3 IF v = null", "u row {c:2,d:3,p:1,v:c}"},
			{"DELETE m FROM check.e WHERE p = 1 AND c = 2 AND d = 3", "u row {c:2,d:3,m:null,p:1} {m:{cleared:true,put:[],removed:[]}}"},
			{"DELETE FROM check.e WHERE p = 1 AND c = 2 AND d = 3", "d row {c:2,d:3,p:1}"},
			{"DELETE FROM check.e WHERE p = 1 AND c > 4 AND c <= 7", "d range {p:1} {start:{c:7},start_inclusive:true,end:{c:4},end_inclusive:false}"},
			{"DELETE FROM check.e WHERE p = 1 AND c = 9 AND d > 2", "d range {p:1} {start:{c:9,d:2},start_inclusive:false,end:{c:9},end_inclusive:true}"},
			{"DELETE FROM check.e WHERE p = 1", "d partition {p:1}"},
			{"ALTER TABLE check.e ADD n int"},
			{"BEGIN BATCH UPDATE check.e USING TIMESTAMP 5 SET n = 1 WHERE p = 2 AND c = 0 AND d = 0; " +
				"UPDATE check.e USING TIMESTAMP 6 SET v = '' WHERE p = 2 AND c = 0 AND d = 0; APPLY BATCH",
				"u row {c:0,d:0,p:2,v:}", "u row {c:0,d:0,n:1,p:2}"},
			{"TRUNCATE check.e", "t table"},
			{"UPDATE check.e SET n = 2 WHERE p = 3 AND c = 0 AND d = 0", "u row {c:0,d:0,n:2,p:3}"},
		} {
			s.must(consistency.Quorum, step[0])
			time.Sleep(10 * time.Millisecond)
			before := len(c.events)
			if c.mustCatchUp(1 + i%3); !slices.Equal(c.brief(before), step[1:]) {
				t.Errorf("%s gives\n%q, want\n%q", step[0], c.brief(before), step[1:])
			}
		}
		for i, e := range c.events {
			resumed := &consumer{s: s, table: c.table, position: e.Position}
			if resumed.mustCatchUp(1 + i%3); !slices.Equal(resumed.brief(0), c.brief(i+1)) {
				t.Errorf("after event %d come %q", i, resumed.brief(0))
			}
		}
	})
}

func TestCopyOfWritesWithEqualTimestamps(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.e (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH cdc = true")
		writes, rows := []string{"SET v = 299", "SET v = 300", "SET v = -1", "SET v = null", "AND TTL 900 SET v = 1", "AND TTL 990 SET v = 0"}, 0
		at := time.Now().UnixMicro()
		for _, first := range writes {
			for _, second := range writes {
				rows++
				for _, write := range []string{first, second} {
					s.must(consistency.Quorum, fmt.Sprintf("UPDATE check.e USING TIMESTAMP %d %s WHERE p = 1 AND c = %d", at, write, rows))
				}
			}
		}
		time.Sleep(10 * time.Millisecond)
		c := &consumer{s: s, table: "check.e", position: "earliest"}
		c.mustCatchUp(1)
		c.wantCopy()
	})
}

func (s story) wantFeedStatus(query string, want int, text string) {
	s.t.Helper()
	if status, body := s.get(ip(2), "/v1/changes/"+query); status != want || !strings.Contains(body, text) {
		s.t.Errorf("%s: status %d and %s, want %d and %q", query, status, body, want, text)
	}
}

func TestFeedBadInput(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.wantFeedStatus("check.t", 400, "has no change log")
		s.wantFeedStatus("check.none", 400, "does not exist")
		s.play(`
			ALTER TABLE check.t WITH cdc = {'ttl': 60} !! Missing sub-option 'enabled'
			ALTER TABLE check.t WITH cdc = {'enabled': true, 'preimage': true} !! is not supported
			ALTER TABLE check.t WITH cdc = {'enabled': true, 'ttl': 60, 'streams': 2}
			ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 3} !! cannot change from 2
			CREATE TABLE check.n (p int PRIMARY KEY, n counter) WITH cdc = {'enabled': true} !! not supported on counter tables
			CREATE TABLE check.n (p int PRIMARY KEY, n counter) WITH cdc = true !! not supported on counter tables
			CREATE TABLE check.n (p int PRIMARY KEY, n counter) WITH cdc = false
			CREATE TABLE check.other (p int PRIMARY KEY) WITH cdc = true
			ALTER TABLE check.other ADD n counter !! not supported on counter tables
			SELECT cdc FROM system_schema.tables WHERE keyspace_name = 'check' AND table_name = 't' => True`)
		c := &consumer{s: s, table: "check.t", position: "earliest"}
		c.mustCatchUp(1)
		old := c.position
		s.wantFeedStatus("check.n", 400, "has no change log")
		s.wantFeedStatus("check.other?from="+old, 410, "another change log")
		s.wantFeedStatus("check.t?from=1"+old[1:], 400, "damaged")
		s.wantFeedStatus("check.t?from=2100-01-01T00:00:00Z", 400, "in the future")
		s.wantFeedStatus("check.t?from=-1h", 410, "began only at")
		s.wantFeedStatus("check.t?from=-5s", 410, "began only at")
		s.wantFeedStatus("check.t?from=-1d", 410, "began only at")
		s.wantFeedStatus("check.t?from=earliest;&to=now", 400, "earliest;")
		s.wantFeedStatus("check.t?stream=2", 400, "0 to 1")
		s.wantFeedStatus("check.t?form=now", 400, "unknown parameter")
		time.Sleep(3 * time.Minute)
		s.wantFeedStatus("check.t?to=now&from="+old, 200, `"end":true`) // nothing has been lost since
		s.fill(consistency.Quorum, 5)
		c.mustCatchUp(1)
		time.Sleep(3 * time.Minute)
		s.wantFeedStatus("check.t?from="+old, 410, "has expired")
		s.wantFeedStatus("check.t?to=now&from="+c.position, 200, `"end":true`)
		s.play("ALTER TABLE check.t WITH cdc = false\nALTER TABLE check.t WITH cdc = true")
		s.wantFeedStatus("check.t?from="+c.position, 410, "another change log")
	})
}

func TestReadsOfThePast(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.fill(consistency.Quorum, 3)
		s.play(`
			SELECT * FROM check.t AS OF SYSTEM TIME '-1s' !! keeps no history
			ALTER TABLE check.t WITH history = '10m' AND cdc = {'enabled': true, 'streams': 2}
			ALTER TABLE check.t WITH cdc = false !! History requires the change log
			SELECT * FROM check.t AS OF SYSTEM TIME '-1m' !! its history begins at
			SELECT * FROM check.t AS OF SYSTEM TIME '2100-01-01' !! in the future`)
		c := &consumer{s: s, table: "check.t", position: "snapshot"}
		c.mustCatchUp(1)
		var times []time.Time
		for _, statement := range []string{
			"UPDATE check.t SET w = 5 WHERE p = 0 AND c = 0", "UPDATE check.t USING TTL 70 SET w = 6 WHERE p = 1 AND c = 3",
			"DELETE FROM check.t WHERE p = 0 AND c >= 1", "UPDATE check.t USING TIMESTAMP 1 SET v = 7, w = 7 WHERE p = 2 AND c = 1",
			"DELETE FROM check.t WHERE p = 2", "TRUNCATE check.t", "INSERT INTO check.t (p, c, v) VALUES (0, 0, 8)",
			"INSERT INTO check.t (p, c, v) VALUES (0, 1, 9)",
		} {
			time.Sleep(30 * time.Second)
			times = append(times, time.Now().Add(-time.Second))
			s.must(consistency.Quorum, statement)
		}
		s.play(`
			SELECT c FROM check.t AS OF SYSTEM TIME '-0s' WHERE p = 0 ORDER BY c DESC LIMIT 1 => 1
			SELECT count(*) FROM check.t AS OF SYSTEM TIME '-1s' => 1`)
		c.mustCatchUp(2)
		for _, at := range times {
			c.wantPast(at)
		}
		time.Sleep(5 * time.Minute)
		for range 7 { // the old versions move into the copy
			time.Sleep(2 * time.Minute)
			c.wantPast(time.Now().Add(-599 * time.Second))
		}
		table, _ := s.machines[0].alive().running().MetadataState().Catalog.Table("check", "t")
		if len(table.Log.History) != 1 {
			s.t.Errorf("the history from before TRUNCATE is still there: %+v", table.Log)
		}
	})
}

// paged returns all rows of a query, in pages that come through one node after the other.
func (s story) paged(cql string, size int) (rows []string) {
	s.t.Helper()
	for statement := (&history.Statement{CQL: cql, Level: consistency.Quorum, PageSize: size}); ; {
		r := s.clients()[len(rows)%3].Run(s.t.Context(), statement)
		if r.Err != nil {
			s.t.Fatalf("%s: %v", cql, r.Err)
		}
		if rows, statement.PageState = append(rows, r.Rows...), r.PageState; r.PageState == nil {
			return rows
		}
	}
}

// Each query is run at many moments, and later as of each of them, in small pages. Rows have many versions, so that pages
// of versions end within rows, and some of them have moved into the copy.
func TestThePastAnswersAsThePresentDid(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.h (p int, c int, s int STATIC, v int, l list<int>, PRIMARY KEY (p, c)) \
			WITH history = '4m' AND cdc = {'enabled': true, 'streams': 2}
			CREATE INDEX ON check.h (v)`)
		queries := []string{
			"SELECT * FROM check.h %s", "SELECT * FROM check.h %s WHERE p = 1 ORDER BY c DESC", "SELECT DISTINCT p, s FROM check.h %s",
			"SELECT * FROM check.h %s WHERE p IN (0, 2) AND c > 0 AND c <= 3", "SELECT * FROM check.h %s WHERE p = 0 AND c = 2",
			"SELECT * FROM check.h %s PER PARTITION LIMIT 2", "SELECT p, count(*) FROM check.h %s GROUP BY p",
			"SELECT * FROM check.h %s WHERE v = 1", "SELECT * FROM check.h %s WHERE p = 2 AND c IN (1, 3, 4) ORDER BY c DESC",
		}
		writes := []string{
			"DELETE FROM check.h WHERE p = %[1]d AND c = %[2]d", "DELETE FROM check.h WHERE p = %[1]d AND c > %[2]d AND c < 4",
			"UPDATE check.h SET s = %[3]d WHERE p = %[1]d", "UPDATE check.h SET l = l + [%[3]d] WHERE p = %[1]d AND c = %[2]d",
			"UPDATE check.h USING TTL 25 SET v = %[3]d WHERE p = %[1]d AND c = %[2]d", "INSERT INTO check.h (p, c, v) VALUES (%d, %d, %d)",
		}
		random := rand.New(rand.NewPCG(1, 1))
		answers := map[string][]string{}
		var moments []string
		for step := range 12 {
			for range 120 {
				s.must(consistency.Quorum, fmt.Sprintf(writes[min(random.IntN(9), 5)], random.IntN(3), random.IntN(5), random.IntN(3)))
			}
			s.must(consistency.Quorum, fmt.Sprintf("DELETE FROM check.h WHERE p = %d", step%5))
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(pick(random, 10100*time.Millisecond, 30100*time.Millisecond))))
			moments = append(moments, "AS OF SYSTEM TIME '"+time.Now().Format(time.RFC3339Nano)+"'")
			for _, q := range queries {
				answers[fmt.Sprintf(q, moments[step])] = s.paged(fmt.Sprintf(q, ""), 0)
			}
			time.Sleep(15 * time.Second)
		}
		for _, moment := range moments[8:] {
			for _, q := range queries {
				q = fmt.Sprintf(q, moment)
				for _, size := range []int{1, 2, 0} {
					if got := s.paged(q, size); !slices.Equal(got, answers[q]) {
						t.Errorf("%s in pages of %d gives\n%q, want\n%q", q, size, got, answers[q])
					}
				}
			}
		}
	})
}
