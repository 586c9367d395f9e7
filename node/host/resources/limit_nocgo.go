//go:build !cgo

package resources

// storeOutsideHeap says whether Pebble allocates its block cache and memtables from C, where Go does not count them.
const storeOutsideHeap = false
