package direct

import (
	"os"
	"reflect"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// The release of Pebble for which readState is known to be safe. Before you change it, check that the current
// read state still has a reference to each of its memtables, that its lock is taken to replace it, that Pebble's
// Get still does what direct.go does, and that one goroutine announces a compaction, asks for its span policies and
// fetches its values (compaction.go).
const (
	pebbleModule  = "github.com/cockroachdb/pebble/v2"
	checkedPebble = "v2.1.7"
)

var enabled = hasCheckedPebble(debug.ReadBuildInfo()) && os.Getenv("NODEDB_TEST_UNKNOWN_PEBBLE") == ""

// Enabled is false in a program that embeds the node and builds it with another Pebble. DESIGN.md has the fallbacks.
func Enabled() bool { return enabled }

// hasCheckedPebble reports whether a build names no other Pebble than the checked one. Tests name no modules at all.
func hasCheckedPebble(build *debug.BuildInfo, known bool) bool {
	return known && !slices.ContainsFunc(build.Deps, func(m *debug.Module) bool {
		return m.Path == pebbleModule && (m.Version != checkedPebble || m.Replace != nil)
	})
}

// findReadState locates Pebble's read state, which it does not export, in a store that was just opened. The result is nil
// if Pebble's fields are not as expected, which TestGetFollowsWrites reports.
func findReadState(db *pebble.DB) *readState {
	if !enabled {
		return nil
	}
	guarded := field(reflect.ValueOf(db), "readState")
	lock, state := field(guarded, "RWMutex"), field(guarded, "val")
	if !lock.IsValid() || lock.Type() != reflect.TypeFor[sync.RWMutex]() || state.Kind() != reflect.Pointer {
		return nil
	}
	s := &readState{mu: (*sync.RWMutex)(lock.Addr().UnsafePointer()), current: state.Addr().UnsafePointer()}
	visible := field(reflect.ValueOf(db), "mu", "versions", "visibleSeqNum", "value")
	if !visible.IsValid() || visible.Type() != reflect.TypeFor[atomic.Uint64]() {
		return nil
	}
	s.visible = (*atomic.Uint64)(visible.Addr().UnsafePointer())
	s.mu.RLock()
	defer s.mu.RUnlock()
	memtables := field(state, "memtables")
	if memtables.Kind() != reflect.Slice || memtables.Len() == 0 {
		return nil
	}
	entry := memtables.Index(memtables.Len() - 1)
	memtable := field(entry, "flushable")
	list := field(memtable, "skl")
	if entry.Kind() != reflect.Pointer || !list.IsValid() {
		return nil
	}
	found := true
	offset := func(in reflect.Value, name string, kind reflect.Kind) uintptr {
		f := field(in, name)
		if f.Kind() != kind {
			found = false
			return 0
		}
		return f.UnsafeAddr() - indirect(in).UnsafeAddr()
	}
	s.version, s.memtables = offset(state, "current", reflect.Pointer), offset(state, "memtables", reflect.Slice)
	s.flushable = offset(entry, "flushable", reflect.Interface)
	s.points, s.deletions = offset(memtable, "skl", reflect.Struct), offset(memtable, "rangeDelSkl", reflect.Struct)
	s.head, s.tail = offset(list, "head", reflect.Pointer), offset(list, "tail", reflect.Pointer)
	s.arena, s.bytes = offset(list, "arena", reflect.Pointer), offset(field(list, "arena"), "buf", reflect.Slice)
	if !found {
		return nil
	}
	s.memtableType = fieldAt[interfaceWords](entry.UnsafePointer(), s.flushable).methods
	return s
}

// indirect follows pointers and interfaces.
func indirect(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	return v
}

// field follows a path of field names, through pointers and interfaces. The result is invalid if there is no such path.
func field(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		if v = indirect(v); v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	return v
}
