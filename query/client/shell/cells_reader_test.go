package shell

import (
	"math"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/cells"
	cqlsession "github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

func TestCellsReaderWhileNamesMove(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.t (k int PRIMARY KEY, b text)`)
	db.Exec("SET language = 'sql'; INSERT INTO ks.t (k, b) SELECT g, 'B' FROM generate_series(1, 201) g") // over a page
	ctx := t.Context()
	s, err := cqlsession.Open(ctx, cqlsession.Options{Hosts: db.Hosts(), Consistency: uint16(consistency.One)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	tables, err := cells.Tables(ctx, s, "ks", "t")
	if err != nil {
		t.Fatal(err)
	}
	reader, err := cells.NewReader(ctx, s, tables[0])
	if err != nil {
		t.Fatal(err)
	}
	readAcross := func(change string) error {
		rows := reader.Range(math.MinInt64, math.MaxInt64)
		row, err := rows.Next(ctx)
		if row == nil {
			t.Fatalf("no first row: %v", err)
		}
		db.Exec("SET language = 'sql'; " + change)
		for row != nil {
			row, err = rows.Next(ctx)
		}
		return err
	}
	if err := readAcross("ALTER TABLE ks.t ADD a text"); err != nil {
		t.Errorf("after adding a column: %v", err)
	}
	err = readAcross("ALTER TABLE ks.t RENAME COLUMN b TO b_old; ALTER TABLE ks.t ADD b text")
	if err == nil || !strings.Contains(err.Error(), "changed while its rows were read") {
		t.Errorf("after replacing a column: %v", err)
	}
}

func TestShellReadsAllRowsOfItsOwnQueries(t *testing.T) {
	conn, err := wire.Dial(t.Context(), nodetest.Start(t).Hosts()[0], wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	s := shell{level: consistency.One, pageSize: 5000}
	_, rows, err := s.rowsOn(t.Context(), conn, "SELECT g FROM generate_series(1, 120000) g")
	if err != nil || len(rows) != 120_000 {
		t.Errorf("got %d rows: %v", len(rows), err)
	}
}
