package distributed

import (
	"bytes"
	"math"
	"strings"
	"time"
)

// Sums of row hashes are cached as blocks without rows. In memory they are the block's next, and in a file its only column.
const (
	sumsSelector = "sums"
	// storeSumsEvery bounds how often the sums of rows that keep changing are written.
	storeSumsEvery = time.Minute
)

func (k blockKey) isSums() bool { return strings.HasPrefix(k.after, sumsSelector) }

// getSums returns nil and 0 if there are none.
func (r *Runner) getSums(key blockKey) (data []byte, version uint64) {
	if b := r.blocks.get(key); b != nil {
		return b.next, b.version
	}
	if stored := r.disk.find(key); stored != nil {
		if columns := r.disk.read(stored, []string{sumsSelector}); columns != nil {
			r.blocks.put(key, &block{blockState: blockState{next: columns[0], version: stored.version}})
			return columns[0], stored.version
		}
	}
	return nil, 0
}

// putSums keeps sums, which must not change afterwards.
func (r *Runner) putSums(key blockKey, data []byte, version uint64) {
	old := r.blocks.get(key)
	r.blocks.put(key, &block{blockState: blockState{next: data, version: version}})
	if table, exists := r.Cluster.View().Catalog.TableByStorage(key.table); !exists || table.Options.Memory {
		return
	}
	if sums(data).total().Items < uint64(r.disk.MinRows) {
		return
	}
	if stored := r.disk.find(key); stored != nil {
		stored.touch()
		recent := r.Now().Sub(time.Unix(stored.written, 0)) < storeSumsEvery
		if old != nil && bytes.Equal(old.next, data) || recent && stored.version != version {
			return
		}
	}
	h := blockHeader{key: key, blockState: blockState{version: version, until: math.MaxInt64}, written: r.Now().Unix()}
	r.disk.store(h, []encodedColumn{{sumsSelector, data}})
}
