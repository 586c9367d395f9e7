package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const wholeRows = "cdc = {'enabled': true, 'whole_rows': true, 'streams': 3, 'ttl': 600}"

// rowCopy is what a consumer of Debezium's format builds: it applies events in order, and knows no timestamps.
type rowCopy map[string]map[string]any

func jsonText(v any) string {
	text, _ := json.Marshal(v) // it was JSON
	return string(text)
}

// copyOfRows applies events. If strict, each must have as before what the copy has.
func copyOfRows(events []changefeed.Event, strict bool) (rowCopy, error) {
	rows := rowCopy{}
	for _, e := range events {
		key := jsonText(e.Key)
		if (e.Before != nil) != (e.Op == "u" || e.Op == "d") || (e.After == nil) != (e.Op == "d") || e.Scope != "row" ||
			strict && jsonText(e.Before) != jsonText(rows[key]) {
			return nil, fmt.Errorf("the copy has %s, and gets %s", jsonText(rows[key]), jsonText(e))
		}
		if rows[key] = e.After; e.After == nil {
			delete(rows, key)
		}
	}
	return rows, nil
}

// differsFrom compares the copy with the rows of SELECT JSON. It ignores partitions without rows, and nulls.
func (c rowCopy) differsFrom(selected []string) string {
	texts := func(rows []map[string]any) (list []string) {
		for _, r := range rows {
			r = maps.Clone(r)
			if maps.DeleteFunc(r, func(_ string, v any) bool { return v == nil }); r["c"] != nil || r["d"] != nil {
				list = append(list, jsonText(r))
			}
		}
		return slices.Sorted(slices.Values(list))
	}
	rows := make([]map[string]any, len(selected))
	for i, text := range selected {
		if err := json.Unmarshal([]byte(strings.Trim(text, "'")), &rows[i]); err != nil {
			return fmt.Sprint(text, err)
		}
	}
	if got, want := texts(slices.Collect(maps.Values(c))), texts(rows); !slices.Equal(got, want) {
		return fmt.Sprintf("the copy has %d rows\n%.2000s\nbut the table has %d\n%.2000s", len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
	return ""
}

func (c *consumer) wantRowCopy(machine int, strict bool) {
	c.s.t.Helper()
	time.Sleep(10 * time.Millisecond)
	c.mustCatchUp(machine)
	rows, err := copyOfRows(c.events, strict)
	if err != nil {
		c.s.t.Fatal(err)
	}
	if why := rows.differsFrom(c.s.paged("SELECT JSON * FROM "+c.table, 5000)); why != "" {
		c.s.t.Fatal(why)
	}
}

func TestWholeRowsOfEachStatement(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TABLE check.e (p int, c int, s int STATIC, v int, tags set<int>, PRIMARY KEY (p, c))
			INSERT INTO check.e (p, c, v, tags) VALUES (1, 1, 10, {1})
			ALTER TABLE check.e WITH ` + wholeRows)
		c := &consumer{s: s, table: "check.e", position: "snapshot"}
		for i, step := range [][]string{
			{"SELECT * FROM check.e", "r row {c:1,p:1,s:null,tags:[1],v:10}"},
			{"UPDATE check.e SET tags = tags + {2} WHERE p = 1 AND c = 1",
				"u row {c:1,p:1,s:null,tags:[1],v:10} {c:1,p:1,s:null,tags:[1,2],v:10}"},
			{"UPDATE check.e USING TIMESTAMP 5 SET v = 0 WHERE p = 1 AND c = 1"},
			{"UPDATE check.e SET v = 20 WHERE p = 1 AND c = 2", "c row {c:2,p:1,s:null,tags:null,v:20}"},
			{"INSERT INTO check.e (p, c, s) VALUES (1, 3, 7)", "u row {c:1,p:1,s:null,tags:[1,2],v:10} {c:1,p:1,s:7,tags:[1,2],v:10}",
				"u row {c:2,p:1,s:null,tags:null,v:20} {c:2,p:1,s:7,tags:null,v:20}", "c row {c:3,p:1,s:7,tags:null,v:null}"},
			{"DELETE FROM check.e WHERE p = 1 AND c = 9"},
			{"DELETE FROM check.e WHERE p = 1 AND c >= 2", "d row {c:2,p:1,s:7,tags:null,v:20}", "d row {c:3,p:1,s:7,tags:null,v:null}"},
			{"UPDATE check.e SET v = 30 WHERE p = 1 AND c = 4", "c row {c:4,p:1,s:7,tags:null,v:30}"},
			{"TRUNCATE check.e", "d row {c:1,p:1,s:7,tags:[1,2],v:10}", "d row {c:4,p:1,s:7,tags:null,v:30}"},
			{"INSERT INTO check.e (p, c) VALUES (1, 1)", "c row {c:1,p:1,s:null,tags:null,v:null}"},
		} {
			s.must(consistency.Quorum, step[0])
			time.Sleep(10 * time.Millisecond)
			before := len(c.events)
			if c.mustCatchUp(1 + i%3); !slices.Equal(c.brief(before), step[1:]) {
				t.Errorf("%s gives\n%q, want\n%q", step[0], c.brief(before), step[1:])
			}
		}
		for i, e := range c.events[1:] {
			resumed := &consumer{s: s, table: c.table, position: e.Position}
			if resumed.mustCatchUp(1 + i%3); !slices.Equal(resumed.brief(0), c.brief(i+2)) {
				t.Errorf("after event %d come %q", i+1, resumed.brief(0))
			}
		}
		s.play("UPDATE check.e USING TTL 90 SET v = 1 WHERE p = 1 AND c = 1\nINSERT INTO check.e (p, c) VALUES (2, 1) USING TTL 90")
		at := time.Now().Unix() + 90
		c.wantRowCopy(1, true)
		if value, whole := c.events[len(c.events)-2], c.events[len(c.events)-1]; value.ExpiresAt != 0 || value.Expiring["v"] < at-1 ||
			whole.ExpiresAt < at-1 || whole.Expiring != nil {
			t.Errorf("the expiries at %d are in %s and %s", at, jsonText(value), jsonText(whole))
		}
	})
}

// The consumer is away while columns are dropped, added again and renamed, and until the rows are in the history's copy.
func TestWholeRowsAreSentAgainAfterAColumnHasChanged(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TABLE check.e (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH ` + wholeRows + `
			INSERT INTO check.e (p, c, v, w) VALUES (1, 1, 1, 1)
			UPDATE check.e SET w = 2 WHERE p = 2 AND c = 2
			UPDATE check.e SET w = 3 WHERE p = 3 AND c = 3`)
		c := &consumer{s: s, table: "check.e", position: "earliest"}
		c.wantRowCopy(1, true)
		s.play("ALTER TABLE check.e ADD x int")
		if c.wantRowCopy(2, true); len(c.events) != 3 {
			t.Errorf("a new column gives the events %q", c.brief(3))
		}
		time.Sleep(15 * time.Minute)
		s.play("ALTER TABLE check.e DROP w\nALTER TABLE check.e ADD w int\nDELETE FROM check.e WHERE p = 3")
		time.Sleep(5 * time.Minute)
		c.wantRowCopy(3, false)
		s.play("ALTER TABLE check.e RENAME c TO d\nUPDATE check.e SET v = 5 WHERE p = 1 AND d = 1")
		c.wantRowCopy(1, false)
		renamed := func(e changefeed.Event) bool { return jsonText(e.Key) == `{"c":1,"p":1}` && e.After["d"] != nil }
		if !slices.ContainsFunc(c.events, renamed) {
			t.Errorf("no event has the old key and the new column: %s", jsonText(c.events))
		}
		(&consumer{s: s, table: c.table, position: "snapshot"}).wantRowCopy(2, true) // it has no deletions

		s.play("CREATE TYPE check.u (x int)\nALTER TABLE check.e ADD u frozen<u>\nUPDATE check.e SET u = {x: 1} WHERE p = 1 AND d = 1")
		c.wantRowCopy(1, false)
		s.play("ALTER TYPE check.u RENAME x TO y")
		c.wantRowCopy(1, false)
		s.play("ALTER TABLE check.e WITH cdc = {'enabled': true, 'whole_rows': false}\nALTER TABLE check.e WITH " + wholeRows)
		s.wantFeedStatus("check.e?from="+c.position, 410, "other keys")
	})
}

func TestWholeRowsBadInput(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TABLE check.o (p int PRIMARY KEY) WITH ordered = true AND ` + wholeRows + ` !! ordered tables
			CREATE TABLE check.e (p int PRIMARY KEY) WITH history = '1m' AND ` + wholeRows + ` !! set history = '10m' or more
			ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 3}`)
		partial := &consumer{s: s, table: "check.t", position: "earliest"}
		partial.mustCatchUp(1)
		s.fill(consistency.Quorum, 2)
		time.Sleep(time.Second)
		early := time.Now().UTC().Format(time.RFC3339Nano)
		s.fill(consistency.Quorum, 3)
		s.play("ALTER TABLE check.t WITH " + wholeRows + `
			ALTER TABLE check.t WITH history = 'off' !! whole_rows requires a history
			ALTER TABLE check.t WITH cdc = {'enabled': true, 'ttl': 700}
			ALTER TABLE check.t WITH history = '10m' !! whole_rows requires a history`)
		s.wantFeedStatus("check.t?from="+partial.position, 410, "whole_rows was changed")
		s.wantFeedStatus("check.t?to=now&from="+early, 200, `"status":410`)
		whole := &consumer{s: s, table: "check.t", position: "earliest"}
		if whole.mustCatchUp(1); len(whole.events) > 0 {
			t.Errorf("changes from before the history give %q", whole.brief(0))
		}
		s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'whole_rows': false} AND history = 'off'")
		s.wantFeedStatus("check.t?from="+whole.position, 410, "whole_rows was changed")
	})
}

// Writes have random timestamps, lie below purged tombstones, and meet a partition that is too large to remember. One
// consumer resumes all the time, and one reads everything at the end.
func TestWholeRowsKeepAnExactCopy(t *testing.T) {
	testscale.Require(t, testscale.CI)
	statements := []string{
		"UPDATE check.e %[1]s SET v = %[4]d WHERE p = %[2]d AND c = %[3]d", "INSERT INTO check.e (p, c, l) VALUES (%[2]d, %[3]d, [%[4]d]) %[1]s",
		"UPDATE check.e %[1]s SET l = l + [%[4]d] WHERE p = %[2]d AND c = %[3]d", "UPDATE check.e %[1]s SET s = %[4]d WHERE p = %[2]d",
		"DELETE FROM check.e %[1]s WHERE p = %[2]d AND c = %[3]d", "DELETE v FROM check.e %[1]s WHERE p = %[2]d AND c = %[3]d",
		"DELETE FROM check.e %[1]s WHERE p = %[2]d AND c > %[3]d AND c < 4", "DELETE FROM check.e %[1]s WHERE p = %[2]d",
	}
	for seed := range testscale.Count[uint64](2, 2, 200) {
		tell(t, 3, 1<<20, func(s story) {
			s.play("CREATE TABLE check.e (p int, c int, s int STATIC, v int, l list<int>, pad text, PRIMARY KEY (p, c)) " +
				"WITH gc_grace_seconds = 1 AND " + wholeRows)
			s.must(consistency.All, fmt.Sprintf("INSERT INTO check.e (p, c, pad) VALUES (0, -1, '%s')", strings.Repeat("x", 2<<20)))
			random, c := rand.New(rand.NewPCG(seed, 72)), &consumer{s: s, table: "check.e", position: "earliest"}
			for i := range 25 {
				for j := range 12 {
					using, kind, p := "", random.IntN(len(statements)), random.IntN(3)
					if seed%2 == 1 && random.IntN(3) > 0 {
						using = fmt.Sprint("USING TIMESTAMP ", 1000+100*random.IntN(30))
					}
					if p == 0 && (kind == 3 || kind == 7) && i < 23 { // the large partition stays
						kind = 0
					}
					s.must(consistency.All, fmt.Sprintf(statements[kind], using, p, random.IntN(5), 100*i+j))
					if seed%2 == 1 { // the history looks for purged tombstones when it gets a write
						time.Sleep(time.Second)
					}
				}
				time.Sleep(pick(random, time.Second, 9*time.Second))
				if c.mustCatchUp(1 + i%3); i%8 == 0 {
					c.wantRowCopy(1, true)
				}
			}
			again := &consumer{s: s, table: "check.e", position: "earliest"}
			if again.wantRowCopy(1, true); !slices.Equal(again.brief(0), c.brief(0)) {
				t.Error("one long feed has other events than many short ones")
			}
			(&consumer{s: s, table: "check.e", position: "snapshot"}).wantRowCopy(2, true)
		})
	}
}

// Reading a queue's history for each deletion would take time by the square of their number.
func TestWholeRowsOfAQueueTakeFewReads(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		const rows = 600
		s.play("CREATE TABLE check.e (p int, c int, pad text, PRIMARY KEY (p, c)) WITH " + wholeRows)
		for i := range rows {
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.e (p, c, pad) VALUES (1, %d, '%s')", i, strings.Repeat("x", 4000)))
		}
		c := &consumer{s: s, table: "check.e", position: "earliest"}
		c.wantRowCopy(1, true)
		for i := range rows - 1 {
			s.must(consistency.Quorum, fmt.Sprintf("DELETE FROM check.e WHERE p = 1 AND c <= %d", i))
		}
		before := s.metric(1, "changes_image_reads_total")
		c.wantRowCopy(1, true)
		if reads := s.metric(1, "changes_image_reads_total") - before; reads > rows/10 {
			t.Errorf("%d deletions take %d reads", rows, reads)
		}
	})
}

// A write that only a hint delivers is late, and loses to the later one that the consumer has.
func TestALateWriteChangesAWholeRowOnlyWhereItWins(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.e (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH " + wholeRows)
		s.kill(2)
		s.kill(3)
		s.must(consistency.One, "UPDATE check.e SET v = 1, w = 1 WHERE p = 1 AND c = 1")
		s.kill(1)
		s.machines[1].turnOn()
		s.machines[2].turnOn()
		time.Sleep(startBound / 4)
		later := &history.Statement{CQL: "UPDATE check.e SET v = 2 WHERE p = 1 AND c = 1", Level: consistency.Quorum}
		if r := s.clients()[1].Run(s.t.Context(), later); r.Err != nil {
			s.t.Fatal(r.Err)
		}
		time.Sleep(5 * time.Second)
		s.allOn()
		time.Sleep(20 * time.Second)
		c := &consumer{s: s, table: "check.e", position: "earliest"}
		c.wantRowCopy(1, true)
		want := []string{"c row {c:1,p:1,v:2,w:null}", "u row {c:1,p:1,v:2,w:null} {c:1,p:1,v:2,w:1}"}
		if !slices.Equal(c.brief(0), want) || !c.events[1].Source.Late {
			t.Errorf("the events are %s", jsonText(c.events))
		}
	})
}

func TestAnIdleConsumerReadsLittleAndMissesNothing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.e (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH cdc = true")
		var following sync.WaitGroup
		defer following.Wait()
		following.Go(func() {
			s.get(ip(1), "/v1/changes/check.e?to="+time.Now().Add(5*time.Minute).UTC().Format(time.RFC3339))
		})
		time.Sleep(time.Minute)
		before := s.metric(1, "changes_stream_reads_total")
		time.Sleep(time.Minute)
		if reads := s.metric(1, "changes_stream_reads_total") - before; reads == 0 || reads > 16*6 {
			t.Errorf("an idle minute takes %d reads of 16 streams", reads)
		}
		for p := range 8 {
			if p == 4 { // a publisher forgets who waits
				s.machines[1].crash(disk.Cut{Keep: 100})
				s.allOn()
			}
			time.Sleep(12 * time.Second)
			s.must(consistency.Quorum, fmt.Sprintf("UPDATE check.e SET v = 1 WHERE p = %d AND c = 1", p))
			time.Sleep(1500 * time.Millisecond)
			if sent := s.metric(1, "changes_sent_total"); sent != p+1 {
				t.Fatalf("the consumer has %d of %d changes", sent, p+1)
			}
		}
	})
}

// wholeRowsStep keeps a copy of a table through a deletion, a schema change and perhaps a restart, on the cluster as the
// script has left it. Then the table is dropped.
func (r *productRun) wholeRowsStep(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	via := r.coordinator(s)
	send := func(text string) []string {
		return r.insist(via, nil, history.Statement{CQL: text, Level: consistency.Quorum})
	}
	r.ddl(model.Accept, "CREATE SCHEMA stream")
	r.ddl(model.Accept, "CREATE TABLE stream.a (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH transactional_mode = 'off' AND %s",
		"cdc = {'enabled': true, 'whole_rows': true, 'streams': 2}")
	var events []changefeed.Event
	position := "snapshot"
	for _, statement := range []string{
		"UPDATE stream.a USING UPSERT SET v = 1, w = 1 WHERE p IN (1, 2) AND c IN (1, 2, 3)",
		"DELETE FROM stream.a WHERE p = 1 AND c > 1", s.text("then"),
	} {
		switch statement {
		case "restart":
			r.reboot(via)
			r.awaitContact()
		case "alter":
			r.ddl(model.Accept, "ALTER TABLE stream.a DROP w")
		case "truncate":
			r.ddl(model.Accept, "TRUNCATE stream.a")
		default:
			send(statement)
		}
		r.await("wrong log", retryBound, func() string {
			answer := r.request(r.usable()[r.next()%len(r.usable())], "GET /v1/changes/stream.a?to=now&progress=true&from="+position, nil, "")
			if answer.err() != nil {
				return answer.err().Error()
			}
			for _, line := range r.feedLines(answer.body) {
				if line.Op != "" {
					events = append(events, line.Event)
				}
				if line.Position != "" {
					position = line.Position
				}
			}
			rows, err := copyOfRows(events, false)
			if err != nil {
				return err.Error()
			}
			return rows.differsFrom(send("SELECT JSON * FROM stream.a"))
		})
	}
	return r.ddl(model.Accept, "DROP KEYSPACE stream")
}
