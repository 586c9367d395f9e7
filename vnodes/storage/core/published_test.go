package core_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestReadsWaitForAFlushToBePublished: what is being written while a flush holds writes that may not be published is read again once they are. What isn't being
// written is read at once.
func TestReadsWaitForAFlushToBePublished(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"), Insert(TestTable, "other", "a", 1, "v"))
	Check(t, e.PutSystem(storeapi.Pair{Key: "x", Value: []byte("y")}))
	reads := map[string]func(){
		"partition": func() {
			looked := e.Counts.Entries.Load()
			ReadAll(t, e, Partition(TestTable, "k"))
			if n := e.Counts.Entries.Load() - looked; n < 2 {
				t.Errorf("looked at %d entries: the partition's one wasn't read again", n)
			}
		},
		"range":    func() { ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}) },
		"snapshot": func() { Check(t, e.NewSnapshot().Close()) },
		"system": func() {
			_, err := e.GetSystem("x")
			Check(t, err)
		},
		"scan": func() { Check(t, e.ScanSystem("x", func(string, []byte) bool { return true })) },
	}
	slots := []uint16{doubt.SlotOf(TestTable, TokenOf([]byte("k")))}
	for name, read := range reads {
		begun := e.Doubt.Flushes.Add(1) // nobody is asked to publish it
		ReadAll(t, e, Partition(TestTable, "other"))
		if n := e.Doubt.Published.Load(); n == begun {
			t.Errorf("%s: a partition at rest waited", name)
		}
		e.Doubt.Begin(slots, nil)
		e.Doubt.BeginSystem()
		read()
		if n := e.Doubt.Published.Load(); n != begun {
			t.Errorf("%s: read while flush %d had not been published, but %d", name, begun, n)
		}
		e.Doubt.End(slots)
		e.Doubt.EndSystem()
	}
	Check(t, e.Close())
}

// TestAFlushIsPublishedUnasked: reads wait for the moment of a flush only.
func TestAFlushIsPublishedUnasked(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
	Check(t, e.DB.Flush())
	for e.Doubt.Flushes.Load() != e.Doubt.Published.Load() {
		runtime.Gosched()
	}
	if e.Doubt.Flushes.Load() == 0 {
		t.Error("a flush was not counted")
	}
	Check(t, e.Close())
}

// TestNothingVanishesBesideFlushes: no reader sees less of a row than it saw before, while memtables are flushed again and again. Without doubt/published.go about one flush in
// 400 hides something, where there are more threads than processors (GOMAXPROCS=8 on two, four processes of it at once, at the full scale).
func TestNothingVanishesBesideFlushes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Sync = core.SyncPeriodic })
	var stop atomic.Bool
	var writers, others sync.WaitGroup
	for k := range 8 {
		key := fmt.Sprint("k", k)
		writers.Go(func() {
			deadline := time.Now().Add(testscale.Count(time.Second, time.Second, 40*time.Second))
			for i := 0; time.Now().Before(deadline); i++ {
				if err := ApplyErr(e, Insert(TestTable, key, "a", int64(i+1), fmt.Sprintf("%09d", i))); err != nil {
					t.Error(err)
				}
			}
		})
		others.Go(func() {
			last := ""
			for !stop.Load() {
				spec := Partition(TestTable, key)
				page, err := e.Read(context.Background(), &spec, nil)
				if err != nil {
					t.Error(err)
					return
				}
				rows, _ := ParsePage(t, page)
				got := append(Values(rows), "")[0]
				if got < last {
					t.Errorf("read %q after %q", got, last)
				}
				last = max(last, got)
			}
		})
	}
	others.Go(func() {
		for !stop.Load() {
			if err := e.DB.Flush(); err != nil {
				t.Error(err)
			}
		}
	})
	writers.Wait()
	stop.Store(true)
	others.Wait()
	t.Log(e.Doubt.Flushes.Load(), "flushes")
	Check(t, e.Close())
}
