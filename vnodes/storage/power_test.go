package storage_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// powerLoss is one disk and its engine's life up to some crashes.
type powerLoss struct {
	t   *testing.T
	mem *disk.MemFS
	rng *rand.Rand // under mu

	left atomic.Int64 // places until the next crash
	mu   struct {
		sync.Mutex
		*Promises
		crashes []Crash
	}
}

const (
	crashGap      = 40 // places between two crashes, at most
	roundCrashes  = 40 // crashes of one round, at most
	powerWriters  = 3
	powerWrites   = 40
	unsyncedShare = 4 // crashes in so many that keep some or all of what was not synced
)

// at takes a crash clone at some places: before, inside and after each change of the disk.
func (p *powerLoss) at(op disk.Op) error {
	if p.left.Add(-1) != 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	promised := p.mu.Clone() // before the clone: what is acknowledged meanwhile needn't be in it
	keep := 0
	if p.rng.IntN(unsyncedShare) == 0 {
		keep = p.rng.IntN(101)
	}
	c := Crash{Place: placeOf(op), FS: p.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keep, RNG: p.rng}), Promises: promised}
	if p.mu.crashes = append(p.mu.crashes, c); len(p.mu.crashes) < roundCrashes {
		p.left.Store(1 + p.rng.Int64N(crashGap))
	}
	return nil
}

// placeOf names what a crash met: log, MANIFEST, sst, marker …
func placeOf(op disk.Op) string {
	base := path.Base(op.Name)
	kind := base
	if ext := path.Ext(base); ext != "" {
		kind = ext[1:]
	}
	for _, prefix := range []string{"MANIFEST", "OPTIONS", "marker", "temporary"} {
		if strings.HasPrefix(base, prefix) {
			kind = prefix
		}
	}
	if base == "data" || base == "." || base == "/" {
		kind = "directory"
	}
	return kind + " " + op.Kind
}

func (p *powerLoss) promise(f func(*Promises)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(p.mu.Promises)
}

// round goes on from what an earlier crash left (its recovery can crash, too), writes from several goroutines, flushes, compacts and reopens.
func (p *powerLoss) round(number int) {
	fs := disk.Watch(p.mem, p.at)
	p.left.Store(1 + int64(number%crashGap))
	e := OpenTest(p.t, fs)
	var writers sync.WaitGroup
	for w := range powerWriters {
		writers.Go(func() {
			for i := range powerWrites {
				p.write(e, w, number*powerWrites+i)
			}
		})
	}
	writers.Go(func() {
		for range 3 {
			Check(p.t, e.DB.Flush())
			Check(p.t, e.DB.Compact(context.Background(), []byte{0}, []byte{0xFF}, false))
		}
	})
	writers.Go(func() {
		for i := range 10 {
			n := number*10 + i + 1
			value := []byte(strconv.Itoa(n))
			Check(p.t, e.PutSystem(storeapi.Pair{Key: "a", Value: value}, storeapi.Pair{Key: "b", Value: value}))
			p.promise(func(m *Promises) { m.System = n })
		}
	})
	writers.Wait()
	Check(p.t, e.Close())
}

func (p *powerLoss) write(e *storage.Engine, w, i int) {
	key, c, ts := fmt.Sprintf("w%d", w), fmt.Sprintf("c%06d", i), int64(i+1)
	Apply(p.t, e, Insert(TestTable, key, c, 1, "v"))
	p.promise(func(m *Promises) { m.Rows[key+"/"+c+"=v"] = true })
	Apply(p.t, e, Insert(TestTable, key, "hot", ts, strconv.Itoa(i)), Insert(TestTable, "d"+key, c, ts, "v"))
	p.promise(func(m *Promises) { m.Counters[key] = i })
	if i%9 == 0 {
		h := row.EmptyHeader
		h.Ranges = []row.RangeDeletion{{Start: []byte("c"), End: []byte(c), Timestamp: ts}}
		Apply(p.t, e, HeaderMutation(TestTable, "d"+key, h))
		p.promise(func(m *Promises) { m.Deleted[key] = i })
	}
}

// TestMarkersFollowWhatTheyName: a file system needn't keep the order of unsynced changes of a directory, so a manifest is durable before the marker that names it, and that before
// the old marker goes.
func TestMarkersFollowWhatTheyName(t *testing.T) {
	mem := disk.Crashable()
	seen := 0
	fs := disk.Watch(mem, func(op disk.Op) error {
		base := path.Base(op.Name)
		if !strings.HasPrefix(base, "marker.manifest.") || op.Phase != disk.Before {
			return nil
		}
		synced, err := mem.CrashClone(vfs.CrashCloneCfg{}).List("data")
		if err != nil {
			return err
		}
		seen++
		marker := func(name string) bool { return strings.HasPrefix(name, "marker.manifest.") }
		manifest := base[strings.LastIndexByte(base, '.')+1:]
		switch {
		case op.Kind == "create" && !slices.Contains(synced, manifest):
			t.Errorf("%s is made before %s is durable", base, manifest)
		case op.Kind == "remove" && (len(slices.DeleteFunc(slices.Clone(synced), marker)) > len(synced)-2):
			t.Errorf("%s goes before its successor is durable: %q", base, synced)
		}
		return nil
	})
	for range 3 { // each start begins a manifest
		Check(t, OpenTest(t, fs).Close())
	}
	if seen < 3 {
		t.Errorf("%d changes of markers seen", seen)
	}
}

// TestPowerLoss (FAULTS row 3) crashes inside the n-th change of the disk, n by the seed: log, sstables, manifest, markers, directory; while writers write, the store
// flushes, compacts, and recovers from the crash before. Each clone must open and hold all that was acknowledged.
func TestPowerLoss(t *testing.T) {
	WithShortManifests(t)
	rng := rand.New(rand.NewPCG(*Seed, 3))
	places := map[string]int{}
	acknowledged := 0
	mem, promised := disk.Crashable(), &Promises{Rows: map[string]bool{}, Counters: map[string]int{}, Deleted: map[string]int{}, System: 0}
	for taken, number := 0, 0; taken < Clones(); number++ {
		p := &powerLoss{t: t, mem: mem, rng: rng}
		p.mu.Promises = promised
		p.round(number)
		mem, promised = disk.Crashable(), &Promises{Rows: map[string]bool{}, Counters: map[string]int{}, Deleted: map[string]int{}, System: 0}
		if number%4 != 3 && len(p.mu.crashes) > 0 { // go on from a crash, for up to four rounds
			c := &p.mu.crashes[rng.IntN(len(p.mu.crashes))]
			mem, promised = c.FS.CrashClone(vfs.CrashCloneCfg{}), c.Clone()
		}
		for i := range p.mu.crashes {
			c := &p.mu.crashes[i]
			places[c.Place]++
			acknowledged += len(c.Rows)
			c.Verify(t)
		}
		if t.Failed() {
			t.Fatalf("seed %d, round %d", *Seed, number)
		}
		taken += len(p.mu.crashes)
	}
	var by []string
	sum := 0
	for _, place := range slices.Sorted(maps.Keys(places)) {
		by = append(by, fmt.Sprintf("%s %d", place, places[place]))
		sum += places[place]
	}
	ReportRow(t, 3, "%d crash clones opened, %d acknowledged rows looked for, 0 lost; crashed in %s", sum, acknowledged, strings.Join(by, ", "))
}
