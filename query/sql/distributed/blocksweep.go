package distributed

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	diskLook   = time.Second    // between two looks at the free space and the schema
	sweepEvery = time.Minute    // and at every schema change
	patchedFor = 24 * time.Hour // after which a file that may hold overwritten or deleted rows is no longer kept
)

// tendBlockFiles keeps the files of the columnar cache within their limits, until the runner closes.
func (r *Runner) tendBlockFiles() {
	r.disk.load()
	ticker := time.NewTicker(diskLook)
	defer ticker.Stop()
	var catalog *schema.Catalog
	var swept time.Time
	for {
		if now := r.Cluster.View().Catalog; now != catalog || time.Since(swept) >= sweepEvery {
			catalog, swept = now, time.Now()
			r.sweepBlockFiles()
		}
		if bytes := max(r.disk.shortage(), r.disk.excess(0)); bytes > 0 {
			r.disk.evict(bytes, 0)
		}
		select {
		case <-r.life.Done():
			return
		case <-ticker.C:
		}
	}
}

// sweepBlockFiles deletes the blocks that no query can use any more, and those that have held deleted data for long.
func (r *Runner) sweepBlockFiles() {
	blocks := r.disk.all()
	catalog, now := r.Cluster.View().Catalog, r.Now().Unix() // no older than any of the blocks
	for _, b := range blocks {
		table, exists := catalog.TableByStorage(b.key.table)
		if !exists || table.Epoch != b.key.epoch || b.until <= now {
			r.disk.remove(b)
			continue
		}
		changed, _, known := r.changedIn(b.key, &b.blockState)
		if !known || len(changed) > 0 && now-b.written >= int64(patchedFor/time.Second) {
			r.noteOutdated(b)
			r.disk.remove(b)
		}
	}
	r.habits.Range(func(key, _ any) bool {
		if table, exists := catalog.TableByStorage(key.(tableKey).table); !exists || table.Epoch != key.(tableKey).epoch {
			r.habits.Delete(key)
		}
		return true
	})
}
