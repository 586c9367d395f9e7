package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// cdcWindow is the clause with which ScyllaDB's libraries read the changes between two times.
func cdcWindow(after, through time.Time) string {
	return fmt.Sprintf(`"cdc$time" > minTimeuuid(%d) AND "cdc$time" <= minTimeuuid(%d) BYPASS CACHE`, after.UnixMilli(), through.UnixMilli())
}

func TestCDCRowsOfEachStatement(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TYPE check.point (x int, y text)
			CREATE TABLE check.e (p int, c int, s text STATIC, v text, tags set<text>, l list<int>, at point, PRIMARY KEY (p, c)) WITH cdc = true`)
		const list = `"cdc$batch_seq_no", "cdc$operation", "cdc$end_of_batch", c`
		for _, step := range [][]string{
			{"INSERT INTO check.e (p, c, v, tags) VALUES (1, 2, 'a', {'x'}) USING TTL 90 AND TIMESTAMP 7",
				`p, v, writetime(v), "cdc$deleted_v", tags, "cdc$deleted_tags", "cdc$ttl"`, "0|2|True|2|1|a|7|null|{'x'}|True|90"},
			{"UPDATE check.e SET s = 'b', v = null, tags = tags - {'y', 'x'} WHERE p = 1 AND c = 2",
				`s, writetime(v), "cdc$deleted_v", "cdc$deleted_tags", "cdc$deleted_elements_tags"`,
				"0|1|null|null|b|null|null|null|null", "1|1|True|2|null|null|True|null|{'x', 'y'}"},
			{"UPDATE check.e SET at.x = null, at.y = 'z' WHERE p = 1 AND c = 2", `at, "cdc$deleted_elements_at"`, "0|1|True|2|{x: null, y: 'z'}|{0}"},
			{"UPDATE check.e SET at.y = null WHERE p = 1 AND c = 2", `at, "cdc$deleted_elements_at"`, "0|1|True|2|{x: null, y: null}|{1}"},
			{"UPDATE check.e SET l = l + [3, 1, 2] WHERE p = 1 AND c = 2", `map_values(l), "cdc$deleted_l"`, "0|1|True|2|[3, 1, 2]|null"},
			{"UPDATE check.e SET l = [5, 4] + l WHERE p = 1 AND c = 2", "map_values(l)", "0|1|True|2|[5, 4]"},
			{"DELETE l[0] FROM check.e WHERE p = 1 AND c = 2", `l, collection_count("cdc$deleted_elements_l")`, "0|1|True|2|null|1"},
			{"DELETE FROM check.e WHERE p = 1 AND c = 2", "p", "0|3|True|2|1"},
			{"DELETE FROM check.e WHERE p = 1 AND c > 4 AND c <= 7", "p", "0|6|null|4|1", "1|7|True|7|1"},
			{"DELETE FROM check.e WHERE p = 1 AND c < 3", "p", "0|5|null|null|1", "1|8|True|3|1"},
			{"DELETE FROM check.e WHERE p = 1", "p", "0|4|True|null|1"},
			{"ALTER TABLE check.e ADD n int", "n"},
		} {
			begun := time.Now()
			time.Sleep(100 * time.Millisecond)
			s.must(consistency.Quorum, step[0])
			time.Sleep(100 * time.Millisecond)
			got := s.must(consistency.Quorum, "SELECT "+list+", "+step[1]+" FROM check.e_scylla_cdc_log WHERE "+cdcWindow(begun, time.Now()))
			if !slices.Equal(got, step[2:]) {
				t.Errorf("%s gives\n%q, want\n%q", step[0], got, step[2:])
			}
		}
		extension := "0x05000000"
		for text := range strings.FieldsSeq("delta full enabled true postimage false preimage false ttl 86400") {
			extension += fmt.Sprintf("%02x000000%x", len(text), text)
		}
		s.play(`
			SELECT count(*) FROM system_distributed.cdc_streams_descriptions_v2 WHERE time = '2020-01-01' => 16
			SELECT type FROM system_schema.columns WHERE keyspace_name = 'check' AND table_name = 'e_scylla_cdc_log' AND column_name = 'tags' => frozen<set<text>>
			SELECT * FROM check.e_scylla_cdc_log WHERE "cdc$stream_id" = 0x00 ORDER BY "cdc$time" DESC !! only in ascending order
			SELECT extensions['cdc'] FROM system_schema.tables WHERE keyspace_name = 'check' AND table_name = 'e' => ` + extension + `
			SELECT * FROM check.t_scylla_cdc_log !! does not exist
			CREATE TABLE check.e_scylla_cdc_log (p int PRIMARY KEY)
			SELECT count(*) FROM check.e_scylla_cdc_log => 0`)
	})
}

func TestCDCTableHasEachChangeOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		for _, streams := range []int{3, 40} {
			table := fmt.Sprint("check.s", streams)
			s.play(fmt.Sprintf("CREATE TABLE %s (p int, c int, PRIMARY KEY (p, c)) WITH cdc = {'enabled': true, 'streams': %d}", table, streams))
			var want []string
			begun, batch := time.Now().Add(-time.Hour), ""
			for i := range 80 { // the changes of a batch have one time
				batch += fmt.Sprintf("INSERT INTO %s (p, c) VALUES (%d, %d); ", table, i/2, i%2)
				want = append(want, fmt.Sprint(i/2, "|", i%2))
			}
			s.must(consistency.Quorum, "BEGIN BATCH "+batch+"APPLY BATCH")
			time.Sleep(100 * time.Millisecond)
			var byStream, ids []string
			for i := range plan.CDCStreams {
				ids = append(ids, fmt.Sprintf("0x%x", plan.CDCStream(i)))
				byStream = append(byStream, s.paged(fmt.Sprintf(`SELECT p, c FROM %s_scylla_cdc_log WHERE "cdc$stream_id" = %s AND %s`,
					table, ids[i], cdcWindow(begun, time.Now())), 1)...)
			}
			all := "SELECT p, c FROM " + table + "_scylla_cdc_log"
			byToken := slices.Concat(s.paged(all+` WHERE token("cdc$stream_id") > 0`, 50), s.paged(all+` WHERE token("cdc$stream_id") <= 0`, 50))
			for _, got := range [][]string{byStream, byToken, s.paged(all, 23), s.paged(all+` WHERE "cdc$stream_id" IN (`+strings.Join(ids, ", ")+")", 23)} {
				if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
					t.Errorf("the CDC table of %s has %q", table, got)
				}
			}
		}
	})
}

func TestCDCWindowIsCompleteOrAnError(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE TABLE check.e (p int PRIMARY KEY) WITH cdc = {'enabled': true, 'ttl': 60, 'streams': 1}")
		begun := time.Now().Add(-time.Second)
		read := func(through time.Duration) string {
			return "SELECT p FROM check.e_scylla_cdc_log WHERE " + cdcWindow(begun, time.Now().Add(through))
		}
		s.play(read(time.Minute) + " !! ends in the future")
		written := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(written)
			s.via(1, "INSERT INTO check.e (p) VALUES (1)")
		})
		s.play(read(2*time.Second) + " => 1")
		<-written

		s.kill(2)
		s.kill(3)
		s.must(consistency.One, "INSERT INTO check.e (p) VALUES (2)")
		time.Sleep(100 * time.Millisecond)
		window := read(0)
		if r := s.try(consistency.One, window); r.Err == nil {
			t.Errorf("without a quorum, the window has %q", r.Rows)
		}
		s.allOn()
		time.Sleep(10 * time.Second)
		s.play(read(0) + " => 1, 2")

		time.Sleep(3 * time.Minute)
		s.play(read(0) + " !! without a gap\nSELECT count(*) FROM check.e_scylla_cdc_log => 0")
	})
}

func TestCDCWindowOverATruncationOrADeletedLogIsAnError(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		const all = "SELECT p FROM check.e_scylla_cdc_log"
		since := func(start time.Time) string {
			time.Sleep(100 * time.Millisecond)
			return all + " WHERE " + cdcWindow(start, time.Now())
		}
		later := func() time.Time {
			time.Sleep(time.Minute)
			now := time.Now()
			time.Sleep(100 * time.Millisecond)
			return now
		}
		begun := time.Now().Add(-time.Hour)
		s.play(`
			CREATE TABLE check.e (p int PRIMARY KEY)
			ALTER TABLE check.e WITH cdc = true
			INSERT INTO check.e (p) VALUES (1)`)
		s.play(since(begun) + " => 1")

		s.play("TRUNCATE check.e")
		truncated := later()
		s.play("INSERT INTO check.e (p) VALUES (2)\nINSERT INTO check.e (p) VALUES (3)")
		s.play(since(begun) + " !! was truncated")
		s.play(since(truncated) + " => 2, 3")
		if got := s.paged(all, 1); len(got) != 3 {
			t.Errorf("without a window, the pages have %q", got)
		}

		s.play(`
			ALTER TABLE check.e WITH cdc = false
			INSERT INTO check.e (p) VALUES (4)`)
		ended := since(truncated)
		later()
		s.play("ALTER TABLE check.e WITH cdc = true")
		again := later()
		s.play("INSERT INTO check.e (p) VALUES (5)")
		s.play(ended + " !! began again\n" + since(truncated) + " !! began again")
		s.play(since(again) + " => 5\n" + all + " => 5")
	})
}
