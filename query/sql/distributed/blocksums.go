package distributed

import (
	"bytes"
	"math"
	"time"

	"github.com/nodedb/nodedb/query/sql/colcache"
)

// Sums of row hashes are cached as blocks without rows. In memory they are the block's next, and in a file its only column.
const (
	sumsSelector = "sums"
	// storeSumsEvery bounds how often the sums of rows that keep changing are written.
	storeSumsEvery = time.Minute
)

// getSums returns nil and 0 if there are none.
func (r *Runner) getSums(key colcache.Key) (data []byte, version uint64) {
	if b := r.blocks.Get(key); b != nil {
		return b.Next, b.Version
	}
	if stored := r.disk.Find(key); stored != nil {
		if columns := r.disk.Read(stored, []string{sumsSelector}); columns != nil {
			r.keepBlock(key, &block{State: colcache.State{Next: columns[0], Version: stored.Version}})
			return columns[0], stored.Version
		}
	}
	return nil, 0
}

// putSums keeps sums, which must not change afterwards.
func (r *Runner) putSums(key colcache.Key, data []byte, version uint64) {
	old := r.blocks.Get(key)
	r.keepBlock(key, &block{State: colcache.State{Next: data, Version: version}})
	if table, exists := r.Cluster.View().Catalog.TableByStorage(key.Table); !exists || table.Options.Memory {
		return
	}
	if sums(data).total().Items < uint64(r.disk.MinRows) {
		return
	}
	if stored := r.disk.Find(key); stored != nil {
		stored.Touch()
		recent := r.Now().Sub(time.Unix(stored.Written, 0)) < storeSumsEvery
		if old != nil && bytes.Equal(old.Next, data) || recent && stored.Version != version {
			return
		}
	}
	h := colcache.Header{Key: key, State: colcache.State{Version: version, Until: math.MaxInt64}, Written: r.Now().Unix()}
	r.disk.Store(h, []colcache.Column{{Selector: sumsSelector, Data: data}})
}
