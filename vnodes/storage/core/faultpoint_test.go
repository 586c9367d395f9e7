package core_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// What fails between a write's sync and its acknowledgement is unknown to the caller, and durable.
func TestFaultBeforeAck(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs)
	lost := errors.New("the answer is lost")
	disable, err := fault.Enable("storage/before-ack", func() error { return lost })
	Check(t, err)
	if err := ApplyErr(e, Insert(TestTable, "k", "a", 1, "v")); !errors.Is(err, lost) {
		t.Errorf("Apply gave %v", err)
	}
	disable()
	Check(t, e.Close())
	e = OpenTest(t, fs)
	if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); !slices.Equal(got, []string{"k/a=v"}) {
		t.Errorf("after a restart: %q", got)
	}
	Check(t, e.Close())
}

// A flush that can't make its table is Pebble's to repeat: nothing is lost, and the engine goes on.
func TestFaultAtANewTable(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
	failures := 0
	disable, err := fault.Enable("storage/new-table", func() error {
		if failures++; failures > 2 {
			return nil
		}
		return errors.New("no more files")
	})
	Check(t, err)
	defer disable()
	Check(t, e.DB.Flush())
	if failures < 3 {
		t.Errorf("%d tables were begun", failures)
	}
	Apply(t, e, Insert(TestTable, "k", "b", 1, "v"))
	if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); len(got) != 2 {
		t.Errorf("got %q", got)
	}
	Check(t, e.Close())
}
