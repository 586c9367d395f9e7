package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"github.com/jackc/pgx/v5/pgconn"
)

const createWallets = "CREATE TABLE ks.w (k int PRIMARY KEY, n int, mail text MASKED WITH DEFAULT UNIQUE)"

func TestTransactionRights(t *testing.T) {
	r := newRights(t, "127.46.48.1", "partition_keys_in_select_fail_threshold", "2")
	r.run(createWallets, "ALTER TABLE ks.t WITH transactional_mode = 'full'", "INSERT INTO ks.w (k, n, mail) VALUES (1, 1, 'secret')")
	const (
		read   = "BEGIN TRANSACTION SELECT mail FROM ks.w WHERE k = 1; COMMIT TRANSACTION"
		copied = "BEGIN TRANSACTION LET w = (SELECT * FROM ks.w WHERE k = 1); UPDATE ks.t SET v = w.mail WHERE k = 1; COMMIT TRANSACTION"
		taken  = "INSERT INTO ks.w (k, mail) VALUES (2, 'secret')"
	)
	ann := r.ann("MODIFY ON KEYSPACE ks")
	r.want(ann, read, "no SELECT permission on <table ks.w>")
	r.want(ann, taken, "Key (mail) already exists")
	ann = r.ann("SELECT ON KEYSPACE ks", "MODIFY ON KEYSPACE ks")
	r.want(ann, read, "[[****]]")
	r.want(ann, copied, "no UNMASK permission")
	r.want(ann, taken, "Key (mail) already exists")
	r.want(r.ann("SELECT ON KEYSPACE ks", "UNMASK ON ks.w"), copied, "no MODIFY permission on <table ks.t>")
	r.want(r.admin, read, "[[secret]]")
	r.want(r.admin, taken, "Key (mail)=(secret) already exists")
	r.want(r.admin, "BEGIN TRANSACTION SELECT n FROM ks.w WHERE k IN (1, 2, 3); COMMIT TRANSACTION", "Guardrail partition_keys_in_select")
}

func TestPreparedTransactionOverEachProtocol(t *testing.T) {
	r := newRights(t, "127.46.48.2")
	r.run(createWallets, "INSERT INTO ks.w (k, n) VALUES (1, 100)", "INSERT INTO ks.w (k, n) VALUES (2, 0)")
	r.run(r.recreate("ALL ON KEYSPACE ks")...)
	const transfer = "BEGIN TRANSACTION LET a = (SELECT n FROM ks.w WHERE k = %s); SELECT a.n; IF a.n >= %s THEN " +
		"UPDATE ks.w SET n -= %s WHERE k = 1; UPDATE ks.w SET n += %s WHERE k = 2; END IF COMMIT TRANSACTION"

	cluster := gocql.NewCluster(at(r.address, cqlPort))
	cluster.Authenticator, cluster.Logger = gocql.PasswordAuthenticator{Username: "ann", Password: "ann"}, quiet{}
	session, err := cluster.CreateSession()
	r.must(err)
	defer session.Close()
	var before int
	r.must(session.Query(fmt.Sprintf(transfer, "?", "?", "?", "?")+" -- batch", 1, 30, 30, 30).Scan(&before))
	if before != 100 {
		t.Errorf("the driver got %d, want 100", before)
	}

	// An Idempotency-Key makes the second request a replay.
	body := fmt.Sprintf(`{"cql": %q, "params": {"k": 1, "sum": 30}}`, fmt.Sprintf(transfer, ":k", ":sum", ":sum", ":sum"))
	for range 2 {
		status, answer := r.post("/v1/query", strings.NewReader(body), "Content-Type", "application/json", "Idempotency-Key", "once")
		if status != http.StatusOK || !strings.Contains(answer, "70") {
			t.Errorf("HTTP %d: %s", status, answer)
		}
	}
	port, err := pgconn.Connect(t.Context(), "postgres://ann:ann@"+at(r.address, sqlPort)+"/ks?sslmode=disable")
	r.must(err)
	defer func() { _ = port.Close(t.Context()) }()
	results, err := port.Exec(t.Context(), fmt.Sprintf(transfer, "1", "50", "50", "50")+"; SELECT 1").ReadAll()
	if err != nil || len(results) != 2 || fmt.Sprintf("%s", results[0].Rows) != "[[40]]" {
		t.Errorf("on the PostgreSQL port: %v, %v", results, err)
	}
	r.want(r.admin, "SELECT cast(n AS text) FROM ks.w WHERE k IN (1, 2)", "[[40] [60]]")
}
