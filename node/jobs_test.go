package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// A job that runs under another context than the runner's would be missing. Jobs that wait for a setting or for the
// first write are left out.
func TestJobsAreListed(t *testing.T) {
	n := startAlone(t)
	missing := strings.Fields(`absent_members auto_failover batchlog_replay blob_reclaim datacenter_status deadlock_detection dynamodb_expiry lock_renewal
		damaged_store_handover blob_collapse blob_filters blob_rewrite blob_selection
		deadline_check disk_probe expiry_check global_index_cleanup global_index_sweep health_check hint_delivery
		index_build index_cleanup index_sweep memory_table_refill other_clusters paxos_purge recompression repair s3_garbage_collection
		schema_change_recovery series_compaction series_retention snapshot_expiry span_balancing table_drop table_drop_compaction
		recheck table_seal table_transition tombstone_purge tombstone_purge_rounds topology transaction_recovery
		unique_index_sweep vector_index_build healing rebuild scheduled_scrub scrub_for_replacement`)
	for tick, began := time.Tick(time.Millisecond), time.Now(); len(missing) > 0; <-tick {
		for _, j := range n.jobs.Jobs() {
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == j.Name })
		}
		if time.Since(began) > 30*time.Second {
			t.Fatal("not listed:", missing)
		}
	}
}

func TestOnlySuperusersReadErrorsOfJobs(t *testing.T) {
	c := config.Default()
	c.Data, c.Authenticator, c.Authorizer = "data", "PasswordAuthenticator", "CassandraAuthorizer"
	placeAt(c, "127.0.51.9")
	made := make(chan string, 1)
	n, err := startInstance(t.Context(), Options{
		Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler),
		Administrator: func(name, _ string) { made <- name }, Fatal: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	rows := func(role, statement string) int {
		t.Helper()
		params := &query.Params{Level: consistency.One, Timestamp: query.NoTimestamp}
		res, err := n.Engine().Query(t.Context(), &query.Session{Identity: role}, statement, params)
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		return res.RowCount
	}
	admin := <-made
	rows(admin, "CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true")
	rows(admin, "GRANT SELECT ON ALL KEYSPACES TO ann")
	_ = n.jobs.Do(t.Context(), "failed", func(context.Context) error { return errors.New("secret") }) // it is meant to fail
	for _, statement := range []string{
		"SELECT name FROM system_views.jobs WHERE last_error = '%s' ALLOW FILTERING",
		"SELECT j.name FROM system_views.jobs j JOIN system.local l ON true WHERE j.last_error = '%s'",
	} {
		plain, hidden := fmt.Sprintf(statement, "secret"), fmt.Sprintf(statement, "<REDACTED>")
		if rows(admin, plain) != 1 || rows("ann", plain) != 0 || rows("ann", hidden) != 1 {
			t.Error("wrong rows:", plain)
		}
	}
}

func TestSettingsReachTheThrottles(t *testing.T) {
	n := startAlone(t)
	p := n.jobs.Pacer
	for name, limit := range map[string]*throttle.Limit{
		"anti_entropy_throttle": &p.Repair, "stream_throughput_outbound": &p.Streaming,
		"hinted_handoff_throttle": &p.Hints, "batchlog_replay_throttle": &p.BatchLog,
	} {
		before, _ := limit.Rate()
		if err := n.settings.SetOnNode(name, "3MiB"); err != nil {
			t.Fatal(err)
		}
		if after, _ := limit.Rate(); before == 0 || after != 3<<20 {
			t.Errorf("%s went from %d to %d", name, before, after)
		}
	}
}
