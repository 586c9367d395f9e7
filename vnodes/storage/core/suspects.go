package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// suspects are the SSTables and blob files that may be damaged. A file stays a suspect until Examine finds it sound, or
// no longer in use.
type suspects struct {
	heal  bool           // Options.Heal
	Added chan struct{}  // capacity 1
	fs    *tablespace.FS // nil: the node has no tablespaces
	// onRetry is called for each compaction that fails on damage, while a cut waits for compactions.
	onRetry atomic.Pointer[func()]
	// retryDue replaces direct.InRetriedJob with an unknown Pebble: the first failed read after a failed job is its retry.
	retryDue atomic.Bool

	mu    sync.Mutex
	files map[uint64]bool // by number; true if a read or a compaction has failed on the file
}

// Add reports whether it has changed anything.
func (s *suspects) Add(path string, met bool) bool {
	number, ok := storefile.Number(path)
	s.mu.Lock()
	defer s.mu.Unlock()
	wasMet, known := s.files[number]
	if !ok || known && (wasMet || !met) {
		return false
	}
	s.files[number] = met
	return true
}

// Report is add that asks for an examination at once.
func (s *suspects) Report(path string, met bool) {
	if s.Add(path, met) {
		background.Signal(s.Added)
	}
}

func (s *suspects) All() map[uint64]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.files)
}

func (s *suspects) Clear(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, number)
}

// metDamage reports that a data file can't be read. Unless the engine heals, it stops. The result does not wrap the
// cause, because Pebble 2.1.7 panics when it meets corruption while it opens a blob file.
func (e *storeState) metDamage(path string, cause error) error {
	if direct.InRetriedJob() || e.Suspects.retryDue.Swap(false) {
		defer time.Sleep(retryPause)
		if notify := e.Suspects.onRetry.Load(); notify != nil {
			(*notify)()
		}
	}
	if e.Suspects.heal {
		e.Suspects.Report(path, true)
		return fmt.Errorf("%w: %s: %s", storeapi.ErrDamaged, e.Suspects.RealPath(path), cause.Error())
	}
	err := fmt.Errorf("%w: %s: %s", storeapi.ErrCorrupt, e.Suspects.RealPath(path), cause.Error())
	e.fail(err)
	return err
}

// retryPause keeps Pebble's retries from taking a whole CPU while damage stays in place.
const retryPause = 100 * time.Millisecond

// starvingRetries is how many failed compactions show that a manual one will not get its turn.
const starvingRetries = 20

var ErrStarved = fmt.Errorf("%w, on which compactions keep failing", storeapi.ErrDamaged)

// UntilStarved returns a context that ends with ErrStarved. Pebble prefers its own compactions to manual ones, and
// repeats them until their damage is cut out. Calls must not overlap.
func (s *suspects) UntilStarved(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var retries atomic.Int64
	s.onRetry.Store(new(func() {
		if retries.Add(1) == starvingRetries {
			cancel(ErrStarved)
		}
	}))
	return ctx, func() {
		s.onRetry.Store(nil)
		cancel(nil)
	}
}

// awaitsCompaction reports whether a cut waits for the compaction of a damaged file.
func (s *suspects) awaitsCompaction() bool { return s.onRetry.Load() != nil }

// asDamage returns an error as an ErrDamaged if metDamage was told of its cause, and otherwise nil.
func (e *storeState) asDamage(err error) error {
	if errors.Is(err, storeapi.ErrDamaged) {
		return err
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil && e.Suspects.heal {
		return e.metDamage(info.Path, info.Details)
	}
	return nil
}

// systemError is ReadError for the system entries at a key. Damage to Paxos state only fails the read, because the
// other replicas can form a majority. The node can't run without its other entries, so their damage stops the engine.
func (e *storeState) systemError(op string, key []byte, err error) error {
	isPaxos := bytes.HasPrefix(key, keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntries))
	if damage := e.asDamage(err); damage != nil && !isPaxos {
		e.fail(fmt.Errorf("%w: %s: %s", storeapi.ErrCorrupt, op, damage.Error()))
	}
	return e.ReadError(op, err)
}

// suspectOnError wraps a data file that Pebble reads. Pebble reports a wrong checksum, but neither an unreadable sector
// nor a file that has become shorter.
func (e *storeState) suspectOnError(path string, f vfs.File) vfs.File {
	if !e.Suspects.heal || !storefile.IsData(path) {
		return f
	}
	return &suspectedFile{File: storefile.BlockChecker{File: f}, core: e, path: path}
}

type suspectedFile struct {
	vfs.File
	core *storeState
	path string
}

// ReadAt implements vfs.File.
func (f *suspectedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if n < len(p) && !errors.Is(err, os.ErrClosed) {
		err = f.core.metDamage(f.path, err)
	}
	return n, err
}

// RealPath returns where an SSTable of the store is.
func (s *suspects) RealPath(name string) string {
	if s.fs == nil {
		return name
	}
	return s.fs.Path(name)
}

// CheckPresent returns an error if the disk of a tablespace is not mounted.
func (s *suspects) CheckPresent() (err error) {
	if s.fs != nil {
		for _, t := range s.fs.Tablespaces() {
			err = errors.Join(err, s.fs.CheckPresent(t.Dir))
		}
	}
	return err
}
