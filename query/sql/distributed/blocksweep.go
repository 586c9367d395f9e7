package distributed

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
)

const (
	diskLook   = time.Second    // between two looks at the free space and the schema
	sweepEvery = time.Minute    // and at every schema change
	patchedFor = 24 * time.Hour // after which a file that may hold overwritten, deleted or expired rows is no longer kept
)

// tendBlockFiles keeps the files of the columnar cache within their limits, until the runner closes.
func (r *Runner) tendBlockFiles() {
	r.disk.Load()
	catalog, swept := r.Cluster.View().Catalog, time.Now()
	r.sweepBlockFiles() // even if the node stops at once, because the files may hold deleted rows
	step := func(context.Context, *background.Run) error {
		if now := r.Cluster.View().Catalog; now != catalog || time.Since(swept) >= sweepEvery {
			catalog, swept = now, time.Now()
			r.sweepBlockFiles()
		}
		r.disk.Trim()
		return nil
	}
	background.Loop(r.life, background.Job{Name: "columnar_cache_trim", AtStart: true, Tick: diskLook, Step: step})
}

// sweepBlockFiles deletes the blocks that no query can use any more, and those that have held deleted data for long.
func (r *Runner) sweepBlockFiles() {
	blocks := r.disk.All()
	catalog, now := r.Cluster.View().Catalog, r.Now().Unix() // no older than any of the blocks
	longAgo := now - int64(patchedFor/time.Second)
	for _, b := range blocks {
		table, exists := catalog.TableByStorage(b.Key.Table)
		if !exists || table.Epoch != b.Key.Epoch || b.Until <= longAgo {
			r.disk.Remove(b)
			continue
		}
		in := b.Key.Interval(b.Next)
		changed, _, known := r.Changed(b.Key.Table, b.Version, in)
		if !known || len(changed) > 0 && (changed[0] == in || b.Written <= longAgo) {
			r.disk.Remove(b)
		}
	}
	r.habits.Range(func(key, _ any) bool {
		if table, exists := catalog.TableByStorage(key.(tableKey).table); !exists || table.Epoch != key.(tableKey).epoch {
			r.habits.Delete(key)
		}
		return true
	})
}
