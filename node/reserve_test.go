package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// fillingDisk reports the free space that a test sets.
type fillingDisk struct {
	disk.FS
	freeMiB, usedColdMiB atomic.Uint64
}

func (d *fillingDisk) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	if strings.HasPrefix(dir, "/cold") {
		return vfs.DiskUsage{AvailBytes: 1<<30 - d.usedColdMiB.Load()<<20, TotalBytes: 1 << 30}, nil
	}
	return vfs.DiskUsage{AvailBytes: d.freeMiB.Load() << 20, TotalBytes: 1 << 30}, nil
}

func (m *machine) withRoom() *machine {
	d := &fillingDisk{FS: m.disk}
	d.freeMiB.Store(1000)
	m.disk = d
	return m
}

// fill leaves less than the reserve free, and waits until the node has noticed.
func (m *machine) fill(freeMiB uint64) {
	noticed := m.engine.Room() != nil
	if m.disk.(*fillingDisk).freeMiB.Store(freeMiB); !noticed {
		m.lines.await(m.t, "writes_refused=true")
	}
}

func (m *machine) sql(database, text string) (ok bool, answer string) {
	body := strings.NewReader(fmt.Sprintf(`{"language": "sql", "database": %q, "cql": %q}`, database, text))
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(m.t.Context(), http.MethodPost, "http://localhost/v1/query", body)
	m.doors.http.Handler().ServeHTTP(w, r)
	return w.Code == http.StatusOK, w.Body.String()
}

func (m *machine) runs(database string, statements ...string) {
	m.t.Helper()
	for _, text := range statements {
		if ok, answer := m.sql(database, text); !ok {
			m.t.Fatalf("%s: %s", text, answer)
		}
	}
}

func (m *machine) refuses(statements ...string) {
	m.t.Helper()
	for _, text := range statements {
		if ok, answer := m.sql("app", text); ok || !strings.Contains(answer, "disk full") {
			m.t.Errorf("%s: %s", text, answer)
		}
	}
}

func (m *machine) wantRows(from string, want int) {
	m.t.Helper()
	if _, answer := m.sql("app", "SELECT 'found ' || count(*) || '.' FROM "+from); !strings.Contains(answer, fmt.Sprintf("found %d.", want)) {
		m.t.Errorf("%s: want %d rows: %s", from, want, answer)
	}
}

func (m *machine) createFamily() {
	m.runs("", "CREATE DATABASE app")
	m.runs("app", "CREATE TABLE parent (id int PRIMARY KEY, v int UNIQUE)",
		"CREATE TABLE child (id int PRIMARY KEY, p int REFERENCES parent ON DELETE CASCADE)",
		"CREATE TABLE orphan (id int PRIMARY KEY, p int REFERENCES parent ON DELETE SET NULL, kind int DEFAULT 1)",
		"CREATE INDEX ON orphan (kind, p)",
		"CREATE TABLE adopted (id int PRIMARY KEY, p int DEFAULT 2 REFERENCES parent ON DELETE SET DEFAULT)",
		"CREATE TABLE other (id serial PRIMARY KEY, v int)",
		"INSERT INTO parent SELECT g, g FROM generate_series(1, 300) g", "INSERT INTO other (v) VALUES (1)",
		"INSERT INTO adopted VALUES (1, 1)",
		"INSERT INTO child VALUES (1, 1), (2, 2), (3, 200)", "INSERT INTO orphan VALUES (1, 1), (2, 2), (3, 200)")
}

// deleteFamily has statements of one partition, of several, and of more than a sole replica decides in one step.
func (m *machine) deleteFamily() {
	m.refuses("INSERT INTO other VALUES (7, 7)", "INSERT INTO parent VALUES (0, 0)", "UPDATE parent SET v = -v",
		"CREATE UNIQUE INDEX ON child (p)")
	m.runs("app", "DELETE FROM other WHERE id = 1", "DELETE FROM parent WHERE id = 1", "DELETE FROM parent WHERE id > 2")
	m.wantRows("parent WHERE v > 0", 1)
	m.wantRows("child", 1)
	m.wantRows("adopted WHERE p = 2", 1)
	m.runs("app", "DELETE FROM adopted")
	m.wantRows("orphan WHERE p IS NULL", 2)
	m.runs("app", "TRUNCATE other RESTART IDENTITY", "DROP TABLE other")
}

func TestAFullDatabaseAcceptsDeletes(t *testing.T) {
	t.Parallel()
	m := newMachine(t, 101).withRoom().start()
	m.createFamily()
	m.runs("", "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (id int PRIMARY KEY)")
	m.fill(160)
	m.deleteFamily()
	m.runs("", "BEGIN BATCH DELETE FROM k.t WHERE id = 1; DELETE FROM k.t WHERE id = 2; APPLY BATCH")
	if ok, _ := m.sql("", "BEGIN BATCH DELETE FROM k.t WHERE id = 1; INSERT INTO k.t (id) VALUES (2); APPLY BATCH"); ok {
		t.Error("a batch that adds a row was accepted")
	}
	m.fill(159)
	m.refuses("DELETE FROM parent")
	m.wantRows("parent", 1)
	m.runs("app", "TRUNCATE orphan", "DROP TABLE child")
}

func TestFullReplicasLeaveNoTransactionOpen(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	all := []*machine{newMachine(t, 111).withRoom().start()}
	for _, number := range []int{112, 113} {
		m := newMachine(t, number).withRoom().start(all[0])
		m.lines.await(t, "to=normal")
		all = append(all, m)
	}
	all[2].createFamily()
	all[0].fill(245)
	for i, m := range all {
		m.runs("app", fmt.Sprintf("INSERT INTO parent VALUES (%d, %[1]d)", 400+i), fmt.Sprintf("INSERT INTO other VALUES (%d, 1)", 400+i))
		m.wantRows("parent", 301+i)
	}
	all[1].fill(245)
	all[2].deleteFamily()
}

func TestALargeTransactionCommitsIntoTheReserve(t *testing.T) {
	testscale.Require(t, testscale.CI)
	m := newMachine(t, 121).withRoom().start()
	m.createFamily()
	disable, err := fault.Enable("draft/rows-committed", func() error {
		m.fill(64)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	m.runs("app", "INSERT INTO parent SELECT g, g FROM generate_series(301, 9000) g")
	disable()
	m.wantRows("parent", 9000)
	m.fill(127)
	if _, answer := m.sql("app", "DELETE FROM parent"); !strings.Contains(answer, "no room to commit") {
		t.Errorf("without room for a copy of the layers: %s", answer)
	}
	m.fill(245)
	m.refuses("UPDATE parent SET v = -v")
	m.runs("app", "DELETE FROM parent WHERE id > 1")
	m.wantRows("parent", 1)
	m.wantRows("orphan WHERE p IS NULL", 2)
}

func TestAFullTablespaceRefusesALargeTransaction(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	m := newMachine(t, 122).withRoom()
	m.settings.Tablespaces = []string{"cold=/cold"}
	if err := m.disk.MkdirAll("/cold", 0o700); err != nil {
		t.Fatal(err)
	}
	m.start()
	m.runs("", "CREATE DATABASE app")
	m.runs("app", "CREATE TABLE t (id int PRIMARY KEY) TABLESPACE cold")
	m.disk.(*fillingDisk).usedColdMiB.Store(1024 - 245)
	m.lines.await(t, "writes_refused=true")
	m.refuses("INSERT INTO t VALUES (0)", "INSERT INTO t SELECT generate_series(1, 8000)")
	m.wantRows("t", 0)
}
