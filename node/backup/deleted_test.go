package backup

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// insert writes the keys from one up to another into a table.
func (c *cluster) insert(table string, from, to int) {
	c.Helper()
	for k := from; k < to; k++ {
		c.exec(fmt.Sprintf("INSERT INTO %s (k) VALUES (%d)", table, k))
	}
}

// Each node has only some streams. The dropped table's name is reused twice before the next archive run.
func TestRestoreToTheMomentBeforeADrop(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := &cluster{t, nodetest.Start(t, nodetest.Nodes(2)).Nodes[0]}, Destination{destination.Folder(t.TempDir())}
	const create = "CREATE TABLE ks.t (k int PRIMARY KEY) WITH cdc = {'enabled': true, 'streams': 8}"
	c.exec(oneReplica, create, "CREATE TABLE ks.other (k int PRIMARY KEY)"+withLog)
	c.insert("ks.t", 0, 10)
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	c.exec("CREATE TABLE ks.young (k int PRIMARY KEY)"+withLog, "INSERT INTO ks.young (k) VALUES (1)")
	c.insert("ks.t", 10, 40)
	first := nowText()
	c.exec("DROP TABLE ks.t")
	between := nowText()
	c.exec(create)
	c.insert("ks.t", 0, 7)
	second := nowText()
	c.exec("DROP TABLE ks.t", create)
	c.insert("ks.t", 0, 3)
	_, err = c.restoreTo(d, first, "no", "ks.t")
	wantError(t, err, "the possible times are", "--log-only")
	if notes := c.archive(d).Notes; len(notes) != 2 {
		t.Errorf("the first run notes %q", notes)
	}
	if notes := c.archive(d).Notes; notes != nil {
		t.Errorf("the next run notes %q", notes)
	}
	for i, moment := range []struct {
		at   string
		rows int64
	}{{first, 40}, {second, 7}, {"latest", 3}} {
		_, err := c.restoreTo(d, moment.at, fmt.Sprint("at", i))
		must(t, err)
		c.wantRows(fmt.Sprintf("at%d.t", i), moment.rows)
		c.wantRows(fmt.Sprintf("at%d.young", i), 1)
	}
	_, err = c.restoreTo(d, between, "no", "ks.t")
	wantError(t, err, "ks.t did not exist then", "the possible times are")
	s, err := c.restoreTo(d, between, "between")
	if err != nil || !slices.Equal(s.Tables, []string{"between.other", "between.young"}) {
		t.Errorf("after the DROP, the tables are %q: %v", s.Tables, err)
	}
}

func TestRestoreToTheMomentBeforeAllLogsAreDeleted(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	for name, statements := range map[string][]string{
		"keyspace":    {"DROP KEYSPACE ks"},
		"one by one":  {"DROP TABLE ks.a", "DROP TABLE ks.b"},
		"cdc = false": {"ALTER TABLE ks.a WITH cdc = false", "ALTER TABLE ks.b WITH cdc = false"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
			c.exec(oneReplica, "CREATE TABLE ks.a (k int PRIMARY KEY)"+withLog, "CREATE TABLE ks.b (k int PRIMARY KEY)"+withLog)
			_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
			must(t, err)
			c.exec("ALTER TABLE ks.a ADD v int", "INSERT INTO ks.a (k, v) VALUES (1, 2)", "INSERT INTO ks.b (k) VALUES (3)")
			at := nowText()
			c.exec(statements...)
			_, err = d.ArchiveLogs(t.Context(), c.remote(), TakeOptions{Tables: []string{"ks.a", "ks.b"}})
			must(t, err)
			c.archive(d)
			_, err = d.ArchiveLogs(t.Context(), c.remote(), TakeOptions{Tables: []string{"ks.a", "ks.typo"}})
			wantError(t, err, "no such table")
			_, err = c.restoreTo(d, at, "back")
			must(t, err)
			c.wantValues("back.a", "k=1", "v=2")
			c.wantValues("back.b", "k=3")
		})
	}
}

func TestRestoreNamesThePossibleTimesOfALogThatWasNotKept(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	c.exec(oneReplica, "CREATE TABLE ks.other (k int PRIMARY KEY)"+withLog, "CREATE TABLE ks.cleared (k int PRIMARY KEY)"+withLog,
		"CREATE TABLE ks.unkept (k int PRIMARY KEY)"+withLog+" AND allow_auto_snapshot = false")
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	at := nowText()
	c.exec("DROP TABLE ks.unkept", "DROP TABLE ks.cleared")
	has, err := remote.Get[api.Snapshots](t.Context(), c.remote(), "/v1/snapshots")
	must(t, err)
	var kept []string
	for _, s := range has.Snapshots {
		if kept = append(kept, s.Tables...); s.Expires.IsZero() {
			t.Errorf("the snapshot %s does not expire", s.Name)
		}
		must(t, c.remote().Call(t.Context(), http.MethodDelete, "/v1/snapshots/"+s.Name, nil, nil))
	}
	if got := fmt.Sprint(kept); got != "[ks.cleared ks.cleared$log]" {
		t.Fatalf("the node has snapshots of %s", got)
	}
	c.archive(d)
	for _, table := range []string{"ks.unkept", "ks.cleared"} {
		_, err = c.restoreTo(d, at, "no", table)
		wantError(t, err, "Nothing was written", table+": the possible times are")
	}
}

func TestReplicasFillEachOthersMissingBatches(t *testing.T) {
	const pageSize = 2
	replica := func(times ...int64) batchSource {
		return func(_ context.Context, _ int, after changes.Link) (page api.LogBatches, _ error) {
			for _, at := range times {
				if key := (changes.Link{Last: changes.EndOf(at)}); at > after.Last.Time && len(page.Batches) < pageSize {
					page.Batches = append(page.Batches, api.LogBatch{Key: key.String(), Bytes: []byte{byte(at)}})
				}
			}
			return page, nil
		}
	}
	replicas := []batchSource{replica(1, 5, 6), replica(), replica(1, 2, 3, 4), replica(2, 6, 7)}
	var got []byte
	for after := (changes.Link{}); ; after.Last = changes.EndOf(int64(got[len(got)-1])) {
		page, err := mergeBatches(t.Context(), replicas, 0, after)
		if must(t, err); len(page.Batches) == 0 {
			break
		}
		for _, b := range page.Batches {
			got = append(got, b.Bytes...)
		}
	}
	if !slices.Equal(got, []byte{1, 2, 3, 4, 5, 6, 7}) {
		t.Errorf("the batches are %v", got)
	}
}
