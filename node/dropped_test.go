package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func (m *machine) wantSnapshotsOf(tables ...string) {
	m.t.Helper()
	all, err := m.snapshots.Shelf.List()
	var got []string
	for _, s := range all {
		got = append(got, s.Tables...)
	}
	if !slices.Equal(got, tables) || err != nil {
		m.t.Errorf("the snapshots have %v, want %v: %v", got, tables, err)
	}
}

func TestTheCopyOfATestsTableCostsNoSyncAndNothingForOtherTables(t *testing.T) {
	t.Parallel()
	m := newMachine(t, 131)
	var syncs, flushes atomic.Int64
	m.disk = disk.Watch(m.disk, func(op disk.Op) error {
		if op.Kind == "sync" && strings.Contains(op.Name, "snapshots") {
			syncs.Add(1)
		}
		if strings.HasPrefix(op.Name, "data/store") && strings.HasSuffix(op.Name, ".sst") {
			flushes.Add(1)
		}
		return nil
	})
	m.start().runs("", "CREATE KEYSPACE k")
	for i := range 40 {
		m.runs("", fmt.Sprintf("CREATE TABLE k.t%d (k int PRIMARY KEY)", i))
	}
	flushed := flushes.Load()
	m.runs("", "INSERT INTO k.t7 (k) VALUES (1)", "DROP TABLE k.t7")
	m.wantSnapshotsOf("k.t7")
	if syncs.Load() > 0 || flushes.Load() > flushed {
		t.Errorf("%d syncs of snapshots, and %d calls on SSTables", syncs.Load(), flushes.Load()-flushed)
	}
	all, _ := m.snapshots.Shelf.List()
	if state := string(all[0].State); strings.Contains(state, "t21") || !strings.Contains(state, "t7") {
		t.Error("the snapshot has the definitions of other tables, or lacks its own")
	}
	m.start().runs("", "DROP TABLE k.t8")
	if syncs.Load() == 0 {
		t.Error("the copy of a table from before the restart is not synced")
	}
}

func TestCopiesOfDroppedTablesGiveWayBeforeTheDiskIsFull(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	m := newMachine(t, 132).withRoom().start()
	m.runs("", "CREATE KEYSPACE k", "CREATE TABLE k.small (k int PRIMARY KEY)",
		"CREATE TABLE k.large (k int PRIMARY KEY, v text) WITH compression = {'enabled': false}")
	for i := range 6 {
		m.runs("", fmt.Sprintf("INSERT INTO k.large (k, v) VALUES (%d, repeat('x', 500000))", i))
	}
	m.runs("", "DROP TABLE k.small", "DROP TABLE k.large")
	m.wantSnapshotsOf("k.small", "k.large")
	spare, _ := m.engine.Spare()
	m.disk.(*fillingDisk).freeMiB.Store((m.engine.FreeBytes()-spare)>>20 + 2)
	m.lines.await(t, "deleted an automatic snapshot early")
	m.wantSnapshotsOf("k.small")
	if err := m.engine.Room(); err != nil {
		t.Errorf("writes were refused first: %v", err)
	}
}

func TestAWipedFirstNodeNeverServes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	first := newMachine(t, 133).start().addData()
	second := newMachine(t, 134).start(first)
	wantRefusal := func(when string) {
		if err := first.try(); err == nil || !strings.Contains(err.Error(), "expects a member at its address") {
			t.Fatalf("a start %s: %v", when, err)
		}
	}
	first.wipe().withRoom()
	wantRefusal("beside a former peer")
	second.stop()
	wantRefusal("while that peer is down")
	first.settings.ReuseAddress = true
	first.start()
}

func TestTheOnlyCopyIsGivenUpOnlyOnPurpose(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	first, second, dead := newMachine(t, 135), newMachine(t, 136), newMachine(t, 137)
	startTogether(t, first, second, dead)
	first.runs("", "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (k int PRIMARY KEY)")
	id := dead.cluster.self
	dead.stop()
	first.lines.await(t, "up=false")
	replacement := newMachine(t, 138)
	replacement.settings.Replace = id.String()
	replacement.start(first).lines.await(t, "restart this node with --accept-data-loss")
	remove := func(query string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		url := "http://localhost/v1/ring/" + id.String() + query
		first.doors.http.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodDelete, url, nil))
		return w
	}
	if w := remove(""); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "of keyspace k.") {
		t.Errorf("without the flag: %d %s", w.Code, w.Body)
	}
	if m, _ := first.log.State().Member(id); m == nil || m.State != vnodes.StateNormal {
		t.Fatalf("the member is now %+v", m)
	}
	if w := remove("?accept_data_loss=true"); w.Code != http.StatusOK {
		t.Errorf("with the flag: %d %s", w.Code, w.Body)
	}
}

// startTogether bootstraps a cluster of all machines.
func startTogether(t *testing.T, machines ...*machine) {
	errs := make(chan error)
	for _, m := range machines {
		go func() { errs <- m.try(machines...) }()
	}
	for range machines {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}
