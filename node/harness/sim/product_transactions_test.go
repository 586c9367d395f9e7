package sim

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/wire"
)

// transactions takes a table through a switch to transactional, a unique index and transfers, on the cluster as the
// script has left it. Halfway a node restarts, or the table is backed up and restored. Then it is dropped.
func (r *productRun) transactions(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	send := func(text string) []string {
		return r.insist(r.coordinator(s), nil, history.Statement{CQL: text, Level: consistency.Quorum})
	}
	r.ddl(model.Accept, "CREATE SCHEMA bank")
	r.ddl(model.Accept, "CREATE TABLE bank.a (id int PRIMARY KEY, owner text, balance int) WITH transactional_mode = 'off'")
	send("INSERT INTO bank.a (id, owner, balance) VALUES (1, 'ann', 100) USING UPSERT")
	send("INSERT INTO bank.a (id, owner, balance) VALUES (2, 'bob', 0) USING UPSERT")
	r.ddl(model.Accept, "ALTER TABLE bank.a WITH transactional_mode = '%s'", s.text("mode"))
	r.ddl(model.Accept, "CREATE UNIQUE INDEX owners ON bank.a (owner)")
	// The condition makes it safe to repeat.
	transfer := func(from int) string {
		return fmt.Sprintf("BEGIN TRANSACTION LET a = (SELECT * FROM bank.a WHERE id = 1); IF a.balance = %d THEN "+
			"UPDATE bank.a SET balance -= 10 WHERE id = 1; UPDATE bank.a SET balance += 10 WHERE id = 2; END IF COMMIT TRANSACTION", from)
	}
	send(transfer(100))
	switch s.text("then") {
	case "restart":
		r.reboot(r.coordinator(s))
		r.awaitContact()
	case "restore":
		r.restoreBank(r.coordinator(s))
	}
	r.await("unavailable", retryBound, func() string {
		answer := r.request(r.coordinator(s), "POST /v1/query", map[string]any{"cql": transfer(90), "consistency": "QUORUM"}, "")
		if answer.status == http.StatusOK {
			return ""
		}
		return answer.err().Error()
	})
	r.wantDuplicate(r.coordinator(s), "INSERT INTO bank.a (id, owner) VALUES (3, 'ann')")
	got := send("BEGIN TRANSACTION SELECT owner, balance FROM bank.a WHERE id IN (1, 2, 3); COMMIT TRANSACTION")
	if slices.Sort(got); !slices.Equal(got, []string{"ann|80", "bob|20"}) {
		r.failf("wrong rows", "bank.a has %q", got)
	}
	r.ddl(model.Accept, "TRUNCATE bank.a")
	send("UPDATE bank.a USING UPSERT SET owner = 'ann' WHERE id = 3")
	r.wantDuplicate(r.coordinator(s), "UPDATE bank.a USING UPSERT SET owner = 'ann' WHERE id = 1")
	return r.ddl(model.Accept, "DROP KEYSPACE bank")
}

func (r *productRun) wantDuplicate(via int, text string) {
	r.await("unavailable", retryBound, func() string {
		_, err := r.send(via, history.Statement{CQL: text, Level: consistency.Quorum})
		switch {
		case err == nil:
			r.failf("wrong data", "%s made a duplicate", text)
		case !hasCode(err, wire.CodeInvalid) || !strings.Contains(err.Error(), "duplicate key"):
			return fmt.Sprintf("%s: %v", text, err)
		}
		return ""
	})
}

// restoreBank drops bank.a, and brings it back from a backup of its own.
func (r *productRun) restoreBank(via int) {
	destination := filepath.Join(r.folder, fmt.Sprint("bank-", r.next()))
	_, err := r.command("backup", "--no-encryption", "--host", ip(via), destination, "bank")
	r.judge(model.Accept, "the backup of bank", err)
	r.ddl(model.Accept, "DROP TABLE bank.a")
	_, err = r.command("restore", "--temp-dir", r.folder, "--host", ip(via), destination, "bank.a")
	r.judge(model.Accept, "the restore of bank.a", err)
	r.awaitContact()
}
