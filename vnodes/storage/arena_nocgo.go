//go:build !cgo && !race

package storage

import (
	"reflect"
	"runtime/debug"
	"slices"
	"sync"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
)

// The release of Pebble for which arenaOf is known to be safe. Before you change it, check that without cgo
// internal/manual still allocates from the Go heap, and that readState still guards the list of memtables.
const (
	pebbleModule  = "github.com/cockroachdb/pebble/v2"
	checkedPebble = "v2.1.7"
)

// arenaIsSafe is false in a program that embeds the node and builds it with another Pebble.
var arenaIsSafe = hasCheckedPebble(debug.ReadBuildInfo())

// hasCheckedPebble reports whether a build names no other Pebble than the checked one. Tests name no modules at all.
func hasCheckedPebble(build *debug.BuildInfo, known bool) bool {
	return known && !slices.ContainsFunc(build.Deps, func(m *debug.Module) bool {
		return m.Path == pebbleModule && (m.Version != checkedPebble || m.Replace != nil)
	})
}

// arenaOf returns the memory of the memtable that takes writes, which Pebble does not export. Without cgo that memory
// belongs to the garbage collector, so it stays readable after Pebble has released it. The result is empty if Pebble's
// fields are not as expected, which TestPrefetchFollowsPebblesSkipList reports.
func arenaOf(db *pebble.DB) arena {
	if !arenaIsSafe {
		return arena{}
	}
	state := field(reflect.ValueOf(db), "readState")
	lock := field(state, "RWMutex")
	if !lock.IsValid() || lock.Type() != reflect.TypeFor[sync.RWMutex]() {
		return arena{}
	}
	mu := (*sync.RWMutex)(unsafe.Pointer(lock.UnsafeAddr()))
	mu.RLock() // Pebble keeps the memtables of its current read state
	defer mu.RUnlock()
	memtables := field(state, "val", "memtables")
	if memtables.Kind() != reflect.Slice || memtables.Len() == 0 {
		return arena{}
	}
	list := field(memtables.Index(memtables.Len()-1), "flushable", "skl")
	buf, head := field(list, "arena", "buf"), field(list, "head")
	if !buf.IsValid() || buf.Type() != reflect.TypeFor[[]byte]() || head.Kind() != reflect.Pointer {
		return arena{}
	}
	return arena{bytes: buf.Bytes(), head: uint32(head.Pointer() - buf.Pointer())}
}

// field follows a path of field names, through pointers and interfaces. The result is invalid if there is no such path.
func field(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		if v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	return v
}
