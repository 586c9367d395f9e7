package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// interruptVerify stops a comparison that has read all rows, of which one differs. It returns what was announced.
func (m followedMove) interruptVerify(rows int64) (announced string) {
	m.Helper()
	ctx, interrupt := context.WithCancel(m.Context())
	defer interrupt()
	o, reports := migrate.Options{Verify: true, WriteDelay: time.Hour}, 0
	o.Announce = func(text string) { announced += text }
	o.Progress = func(p migrate.Progress) {
		if p.Rows == rows && p.Suspects == 1 {
			if reports++; reports == 2 { // Any progress was saved between the two reports.
				interrupt()
			}
		}
	}
	if _, err := m.try(ctx, o); !errors.Is(err, context.Canceled) {
		m.Fatal(err)
	}
	return announced
}

func TestCopyResumesAfterAnInterruptedVerify(t *testing.T) {
	testscale.Require(t, testscale.CI)
	m := startFollowedMove(t, "CREATE TABLE s.t (k int PRIMARY KEY, v int); UPDATE s.t SET v = 1 WHERE k = 1")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	o := migrate.Options{DualWrites: true, WriteDelay: time.Millisecond, Announce: func(string) { interrupt() }}
	if _, err := m.try(ctx, o); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	m.wantText(m.interruptVerify(1), "Resume the import")
	if s := m.run(o); s.Written != 1 || s.Corrected != 0 {
		t.Errorf("the copy left its rows to the comparison, which is much slower: %+v", s)
	}
}

func TestVerifyWithoutDualWritesIsExactAndComplete(t *testing.T) {
	testscale.Require(t, testscale.CI)
	m := startFollowedMove(t, "CREATE TABLE s.t (k int PRIMARY KEY, v int)")
	const rows = 8
	for k := range rows {
		m.from.Exec(fmt.Sprintf("UPDATE s.t SET v = 1 WHERE k = %d", k))
	}
	m.run(migrate.Options{})
	m.from.Exec("UPDATE s.t SET v = 1 WHERE k = 0")
	exact := m.run(migrate.Options{Verify: true})
	if m.wantText(exact.Notes, "add --dual-writes"); exact.Different != 1 {
		t.Fatalf("another write time is no difference: %+v", exact)
	}
	for _, next := range []struct {
		dual      bool
		different int64
	}{{false, 1}, {true, 0}} {
		m.interruptVerify(rows)
		s := m.run(migrate.Options{Verify: true, DualWrites: next.dual})
		if s.Resumed || s.Rows != rows || s.Different != next.different {
			t.Errorf("dual writes %t: %+v", next.dual, s)
		}
	}
}

func TestPreloadedCountersAreNotDualWrites(t *testing.T) {
	const counters = "CREATE TABLE s.n (k int PRIMARY KEY, n counter); UPDATE s.n SET n = n + 1 WHERE k = 1"
	m := startFollowedMove(t, counters)
	m.to.Exec("CREATE KEYSPACE s; " + counters)
	s := m.run(migrate.Options{})
	if m.wantText(s.Notes, "already had counters"); s.Compared != 0 {
		t.Errorf("the import compared the tables, which fails while the source is in use: %+v", s)
	}
}

func TestImportRestoresNoRevokedAccess(t *testing.T) {
	m := startFollowedMove(t, `CREATE TABLE s.a (k int PRIMARY KEY); CREATE TABLE s.b (k int PRIMARY KEY);
		CREATE ROLE app; CREATE ROLE staff; CREATE ROLE former; GRANT staff TO app;
		GRANT SELECT ON KEYSPACE s TO app; GRANT MODIFY ON s.b TO app`)
	roles := func(only string, created, grants int) []string {
		t.Helper()
		s := m.run(migrate.Options{Roles: true, SchemaOnly: true, Only: []string{only}})
		if len(s.Roles.Created) != created || s.Roles.Grants != grants {
			t.Fatalf("%+v, %q", s.Roles, s.Notes)
		}
		return s.Notes
	}
	roles("s.a", 3, 2)
	m.run(migrate.Options{Finish: true, Only: []string{"s.a"}})
	m.to.Exec("DROP ROLE former; REVOKE staff FROM app; REVOKE SELECT ON KEYSPACE s FROM app")
	notes := roles("s.b", 0, 1)
	m.wantText(notes, "GRANT 'staff' TO 'app'", "GRANT SELECT ON KEYSPACE s TO 'app'")
	for _, note := range notes {
		if _, forget, ok := strings.Cut(note, "first run: "); ok {
			m.to.Exec(forget)
		}
	}
	m.to.Exec("DROP KEYSPACE s")
	roles("s", 1, 2)
}

func TestKeyExpiryIsNeverEarly(t *testing.T) {
	m := startFollowedMove(t, "CREATE TABLE s.t (k int, c int, v int, PRIMARY KEY (k, c))")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	began, ttls := time.Now().Unix(), []int64{0, 3000, 5000, 900_000}
	for c, ttl := range ttls {
		m.from.Exec(fmt.Sprintf("INSERT INTO s.t (k, c) VALUES (1, %d) USING TTL %d", c, ttl))
	}
	s, err := session.Open(t.Context(), session.Options{Hosts: m.from.Hosts(), Consistency: uint16(consistency.One)})
	check(err)
	defer s.Close()
	tables, err := cells.Tables(t.Context(), s, "s", "t")
	check(err)
	reader, err := cells.NewReader(t.Context(), s, tables[0])
	check(err)
	rows := reader.Partition(&cells.Row{Key: [][]byte{{0, 0, 0, 1}}})
	for _, ttl := range ttls {
		row, err := rows.Next(t.Context())
		check(err)
		end, known, err := reader.KeyExpiry(t.Context(), row, 5000)
		check(err)
		if !known || (end == 0) != (ttl == 0) || ttl > 0 && (end < began+ttl || end > row.Read+max(ttl, 5000)*101/100) {
			t.Errorf("TTL %d from %d: expires at %d, known %t", ttl, began, end, known)
		}
		copied := &cells.Row{Marker: cells.Marker{Known: true, There: true, End: began + 4000}}
		check(reader.ExposeEarlyExpiry(t.Context(), row, copied, 0))
		if same := cells.NewWriter(tables[0]).Same(row, copied); same != (ttl == 3000) {
			t.Errorf("TTL %d: equal to a copy with TTL 4000: %t", ttl, same)
		}
	}
}
