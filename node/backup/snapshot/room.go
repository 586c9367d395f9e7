package snapshot

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// This file deletes automatic snapshots before their time, so that they never fill a disk.

const (
	// roomPeriod is how often a node that has automatic snapshots looks at its free space.
	roomPeriod = 2 * time.Second
	// A disk is short of space when less than one part in shortParts of it is free.
	shortParts = 5
	// maxYoung is how many snapshots of young tables a node keeps. youngSlack more may gather between two deletions.
	maxYoung   = 1000
	youngSlack = maxYoung / 4
)

// budget estimates what the automatic snapshots take, so that they need not be listed to find that all is well. It is
// never too low for longer than an expiry period. Safe for concurrent use.
type budget struct {
	bytes, young atomic.Int64

	once sync.Once
	wake chan struct{}
}

// woken returns the channel that add signals.
func (b *budget) woken() chan struct{} {
	b.once.Do(func() { b.wake = make(chan struct{}, 1) })
	return b.wake
}

func (b *budget) add(s *Snapshot) {
	b.bytes.Add(s.Bytes())
	if s.Young {
		b.young.Add(1)
	}
	background.Signal(b.woken())
}

// Register adds the Keeper's metrics to a registry.
func (k *Keeper) Register(r *metrics.Registry) {
	r.GaugeFunc("nodedb_auto_snapshot_bytes", "Size of the automatic snapshots, such as the copies of dropped tables, "+
		"including files that the store has too. It may lag by a minute.", func() float64 { return float64(k.budget.bytes.Load()) })
}

// hasRoom reports whether an automatic snapshot may be taken. On a full disk, deleting is how space is freed.
func (k *Keeper) hasRoom(name string) bool {
	err := k.Store.Room()
	if err != nil {
		k.Logger.Warn("rows are deleted without an automatic snapshot, because the disk is full", "name", name)
	}
	return err == nil
}

// allowance returns how many bytes the automatic snapshots may take: on a disk that is short of space, as many as are
// left for writes.
func (k *Keeper) allowance() int64 {
	allowed := uint64(math.MaxInt64)
	if spare, known := k.Store.Spare(); known {
		usage, err := k.Shelf.FS.GetDiskUsage(k.Shelf.FS.PathDir(k.Shelf.Dir))
		if err != nil || spare < usage.TotalBytes/shortParts {
			allowed = spare
		}
	}
	for _, t := range k.Store.Tablespaces.Room() {
		if t.Spare < t.Total/shortParts {
			allowed = min(allowed, t.Spare)
		}
	}
	return int64(allowed)
}

func (k *Keeper) isOverBudget() bool {
	bytes := k.budget.bytes.Load()
	return k.budget.young.Load() > maxYoung+youngSlack || bytes > 0 && bytes > k.allowance()
}

// giveWay deletes the automatic snapshots that exceed the limits, and counts the others.
func (k *Keeper) giveWay() (err error) {
	bytesBefore, youngBefore := k.budget.bytes.Load(), k.budget.young.Load()
	all, _ := k.Shelf.List() // those that can be read
	kept, surplus := withoutSurplus(slices.DeleteFunc(all, func(s Snapshot) bool { return !s.Automatic }))
	for _, s := range surplus {
		err = errors.Join(err, k.Shelf.Clear(s.Name))
	}
	kept, evicted, bytes := within(kept, k.allowance())
	for _, s := range evicted {
		if failed := k.Shelf.Clear(s.Name); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		k.Logger.Warn("deleted an automatic snapshot early, because the disk is short of space", "name", s.Name)
	}
	young := slices.DeleteFunc(kept, func(s Snapshot) bool { return !s.Young })
	k.budget.bytes.Add(bytes - bytesBefore) // what was added meanwhile stays counted
	k.budget.young.Add(int64(len(young)) - youngBefore)
	return err
}

// withoutSurplus takes the oldest snapshots of young tables out of a list that has more than maxYoung of them.
func withoutSurplus(all []Snapshot) (kept, surplus []Snapshot) {
	slices.SortStableFunc(all, func(a, b Snapshot) int { return b.Taken.Compare(a.Taken) })
	young := 0
	for _, s := range all {
		if s.Young {
			young++
		}
		if s.Young && young > maxYoung {
			surplus = append(surplus, s)
		} else {
			kept = append(kept, s)
		}
	}
	return kept, surplus
}

// within takes snapshots out of a list until the others fit into an allowance, which grows by the space that is freed.
// Those of moved ranges go first, because other nodes have their rows. Then the largest go, so that the fewest do.
// A file that several snapshots link counts once.
func within(all []Snapshot, allowance int64) (kept, evicted []Snapshot, bytes int64) {
	links := map[File]int{}
	for _, s := range all {
		for _, f := range s.Files {
			if links[f]++; links[f] == 1 {
				bytes += f.Bytes
			}
		}
	}
	rank := func(s *Snapshot) int64 {
		if s.Moved {
			return math.MaxInt64
		}
		return s.Bytes()
	}
	slices.SortStableFunc(all, func(a, b Snapshot) int { return cmp.Or(cmp.Compare(rank(&b), rank(&a)), a.Taken.Compare(b.Taken)) })
	count, freed := 0, int64(0)
	for ; count < len(all) && bytes-freed > allowance; count++ {
		for _, f := range all[count].Files {
			if links[f]--; links[f] == 0 {
				bytes, freed = bytes-f.Bytes, freed+f.Bytes
			}
		}
	}
	return all[count:], all[:count], bytes
}
