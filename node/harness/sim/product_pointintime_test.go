package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// pointInTime takes a logged table through a backup, a digest, a mistake and the restore to the moment before it, on the
// cluster as the script has left it. Then it is dropped.
func (r *productRun) pointInTime(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	send := func(text string) []string {
		return r.insist(r.coordinator(s), nil, history.Statement{CQL: text, Level: consistency.Quorum})
	}
	run := func(name string, args ...string) string {
		out, err := r.command(name, append([]string{"--host", ip(r.coordinator(s))}, args...)...)
		if err != nil {
			r.failf("backup", "nodedb %s: %v %s", name, err, out)
		}
		return out
	}
	destination := filepath.Join(r.folder, fmt.Sprint("ledger-", r.next()))
	r.ddl(model.Accept, "CREATE SCHEMA ledger")
	r.ddl(model.Accept, "CREATE TABLE ledger.a (id int PRIMARY KEY, v text) WITH transactional_mode = 'off' AND cdc = {'enabled': true, 'streams': 2}")
	send("UPDATE ledger.a USING UPSERT SET v = 'backed up' WHERE id = 1")
	migrates := s.text("mistake") == "migration"
	if migrates {
		r.ddl(model.Accept, "ALTER KEYSPACE ledger WITH point_in_time_recovery = true")
	}
	run("backup", "--no-encryption", destination, "ledger")
	send("UPDATE ledger.a USING UPSERT SET v = 'logged' WHERE id = 2")
	if err := os.WriteFile(destination+".json", []byte(run("changes digest", "ledger")), 0o600); err != nil {
		r.failf("backup", "%v", err)
	}
	if s.text("then") == "restart" {
		r.reboot(r.coordinator(s))
		r.awaitContact()
	}
	r.deliverHints()
	run("verify", "--digest", destination+".json", "--archive", destination, "--temp-dir", r.folder)
	if migrates {
		r.ddl(model.Accept, "CREATE TABLE ledger.b (id int PRIMARY KEY, v int)")
		send("INSERT INTO ledger.b (id, v) VALUES (1, 2) USING UPSERT")
	}
	// The cluster's clocks may differ from the test's, so the moment is that of an archive.
	before := run("backup", "--log-only", "--no-encryption", destination, "ledger")
	time.Sleep(time.Second)
	send("DELETE FROM ledger.a WHERE id = 1")
	if s.text("mistake") == "truncate" {
		r.ddl(model.Accept, "TRUNCATE ledger.a")
	}
	if migrates {
		r.ddl(model.Accept, chooseSQL+"ALTER TABLE ledger.b ALTER v TYPE text USING 'lost'")
	}
	run("backup", "--log-only", "--no-encryption", destination, "ledger")
	r.ddl(model.Accept, "DROP TABLE ledger.a")
	run("restore", "--temp-dir", r.folder, "--to", archivedUpTo(before), destination, "ledger.a")
	r.awaitContact()
	got := send("SELECT id, v FROM ledger.a")
	if slices.Sort(got); !slices.Equal(got, []string{"1|backed up", "2|logged"}) {
		r.failf("wrong rows", "ledger.a was restored to %q", got)
	}
	if migrates {
		run("restore", "--temp-dir", r.folder, "--to", archivedUpTo(before), "--as", "ledger.c", destination, "ledger.b")
		r.awaitContact()
		if got := send("SELECT id, v FROM ledger.c"); !slices.Equal(got, []string{"1|2"}) {
			r.failf("wrong rows", "ledger.b was restored to %q", got)
		}
	}
	return r.ddl(model.Accept, "DROP KEYSPACE ledger")
}
