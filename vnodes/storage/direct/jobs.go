package direct

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Job names the flush or compaction that calls a policy, which Pebble doesn't tell. It is the goroutine's id: a stack
// begins "goroutine 12 [". CheckPebble verifies that a job stays on one goroutine.
func Job() string {
	var buf [32]byte
	name, _, _ := bytes.Cut(buf[:runtime.Stack(buf[:], false)], []byte("["))
	return string(name)
}

// InRetriedJob reports whether the caller is in a compaction, or loads the statistics of SSTables. Pebble 2.1.7 repeats
// either at once after an error, and has no option for a pause. Neither of these functions holds Pebble's mutex.
func InRetriedJob() bool {
	stack := string(debug.Stack())
	return enabled && (strings.Contains(stack, "(*DB).compactAndWrite(") ||
		strings.Contains(stack, "(*DB).scanReadStateTableStats("))
}

// CheckPebble refuses an unknown Pebble with which Job or References does not work. Those have no fallback: tables
// would lose their compression and their blob files, and deleted rows would keep their disk space.
var CheckPebble = sync.OnceValue(func() error {
	if enabled {
		return nil
	}
	if err := probe(Job); err != nil {
		return fmt.Errorf("storage: unsupported version of Pebble: %w; build with %s %s", err, pebbleModule, checkedPebble)
	}
	return nil
})

// quietLogger drops Pebble's informational messages.
type quietLogger struct{ pebble.Logger }

// Infof implements pebble.Logger.
func (quietLogger) Infof(string, ...any) {}

// probe flushes and compacts a large row in memory.
func probe(job func() string) error {
	var running atomic.Value
	var strayed, sized atomic.Bool
	called := func() { strayed.CompareAndSwap(false, running.Load() != nil && running.Load() != job()) }
	o := &pebble.Options{
		FS: vfs.NewMem(), FormatMajorVersion: pebble.FormatValueSeparation, DisableAutomaticCompactions: true,
		Logger: quietLogger{pebble.DefaultLogger},
	}
	o.EventListener = &pebble.EventListener{
		FlushBegin:      func(pebble.FlushInfo) { running.Store(job()) },
		CompactionBegin: func(pebble.CompactionInfo) { running.Store(job()) },
		TableCreated:    func(pebble.TableCreateInfo) { called() },
		CompactionEnd: func(c pebble.CompactionInfo) {
			called()
			references := References(&c.Input[0].Tables[0])
			sized.Store(len(references) == 1 && references[0].Bytes >= 1000)
		},
	}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { called(); return pebble.DBCompressionNone })
	o.Experimental.SpanPolicyFunc = func([]byte) (_ pebble.SpanPolicy, _ []byte, _ error) { called(); return }
	o.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: 1, MaxBlobReferenceDepth: 9, TargetGarbageRatio: 1}
	}
	db, err := pebble.Open("", o)
	if err != nil {
		return err
	}
	for range 2 {
		err = errors.Join(err, db.Set([]byte("a"), make([]byte, 1000), nil), db.Flush())
	}
	err = errors.Join(err, db.Compact(context.Background(), []byte("a"), []byte("b"), false), db.Close())
	if err == nil && (strayed.Load() || !sized.Load()) {
		return errors.New("its compactions change goroutines, or do not report the sizes of blob references")
	}
	return err
}
