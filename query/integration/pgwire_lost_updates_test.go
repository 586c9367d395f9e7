package integration

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

func TestReadCommittedAsPostgreSQL(t *testing.T) {
	replay(t, "testdata/pgwire/lost_updates.txt", schemaToCompare(t), func(c *pgconn.PgConn, _ string, _ int) {
		exchange(c, "SET allow_lost_updates = on") // PostgreSQL refuses it
	})
}

func TestWritesInsideWith(t *testing.T) { replay(t, "testdata/pgwire/with.txt", schemaToCompare(t)) }

// Each worker takes a job, and then loads and saves a row that all others save too. None repeats a transaction.
func TestWorkersOnThreeNodesNeverConflict(t *testing.T) {
	const rounds = 5
	clients := threeNodes(t)
	c, jobs := clients[0], rounds*len(clients)
	says(t, c, "CREATE TABLE jobs (id int PRIMARY KEY)", "CREATE TABLE")
	says(t, c, "CREATE TABLE done (id int PRIMARY KEY)", "CREATE TABLE")
	says(t, c, "CREATE TABLE totals (id int PRIMARY KEY, last int, n int)", "CREATE TABLE")
	says(t, c, fmt.Sprintf("WITH j AS (INSERT INTO jobs SELECT generate_series(1, %d)) INSERT INTO totals VALUES (1, 0, 0)", jobs), "INSERT 0 1")
	race(t, clients, rounds, func(c *pgx.Conn, number int) error {
		_, err := c.Exec(t.Context(), fmt.Sprintf(`SET allow_lost_updates = on; BEGIN;
			WITH next AS (SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED),
				taken AS (DELETE FROM jobs USING next WHERE jobs.id = next.id RETURNING jobs.id)
			INSERT INTO done SELECT id FROM taken;
			SELECT * FROM totals WHERE id = 1; UPDATE totals SET last = %d WHERE id = 1;
			UPDATE totals SET n = n + 1 WHERE id = 1; COMMIT`, number))
		return err
	})
	var counted, done int
	err := c.QueryRow(t.Context(), "SELECT n, (SELECT count(*) FROM done) FROM totals").Scan(&counted, &done)
	if err != nil || counted != jobs || done != jobs {
		t.Errorf("of %d jobs, %d are counted and %d are done: %v", jobs, counted, done, err)
	}
}
