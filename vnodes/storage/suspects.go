package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// suspects are the SSTables and blob files that may be damaged. A file stays a suspect until Examine finds it sound, or
// no longer in use.
type suspects struct {
	heal  bool          // Options.Heal
	added chan struct{} // capacity 1
	// onRetry is called for each compaction that fails on damage, while a cut waits for compactions.
	onRetry atomic.Pointer[func()]
	// retryDue replaces direct.InRetriedJob with an unknown Pebble: the first failed read after a failed job is its retry.
	retryDue atomic.Bool
	// bounds are the first keys and the ends of the SSTables that are being cut, ascending.
	bounds atomic.Pointer[[][]byte]

	mu    sync.Mutex
	files map[uint64]bool // by number; true if a read or a compaction has failed on the file
}

// add reports whether it has changed anything.
func (s *suspects) add(path string, met bool) bool {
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

// report is add that asks for an examination at once.
func (s *suspects) report(path string, met bool) {
	if s.add(path, met) {
		background.Signal(s.added)
	}
}

func (s *suspects) all() map[uint64]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.files)
}

func (s *suspects) clear(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, number)
}

// Suspect has the next Examine verify the SSTable or blob file with the base name of a path. It does not block.
func (in *Integrity) Suspect(path string) { in.suspects.report(path, false) }

// Suspected signals that Examine has something new to verify. It has one receiver.
func (in *Integrity) Suspected() <-chan struct{} { return in.suspects.added }

// metDamage reports that a data file can't be read. Unless the engine heals, it stops. The result does not wrap the
// cause, because Pebble 2.1.7 panics when it meets corruption while it opens a blob file.
func (e *engineCore) metDamage(path string, cause error) error {
	if direct.InRetriedJob() || e.suspects.retryDue.Swap(false) {
		defer time.Sleep(retryPause)
		if notify := e.suspects.onRetry.Load(); notify != nil {
			(*notify)()
		}
	}
	if e.suspects.heal {
		e.suspects.report(path, true)
		return fmt.Errorf("%w: %s: %s", storeapi.ErrDamaged, e.placement.realPath(path), cause.Error())
	}
	err := fmt.Errorf("%w: %s: %s", storeapi.ErrCorrupt, e.placement.realPath(path), cause.Error())
	e.fail(err)
	return err
}

// retryPause keeps Pebble's retries from taking a whole CPU while damage stays in place.
const retryPause = 100 * time.Millisecond

// starvingRetries is how many failed compactions show that a manual one will not get its turn.
const starvingRetries = 20

var errStarved = fmt.Errorf("%w, on which compactions keep failing", storeapi.ErrDamaged)

// untilStarved returns a context that ends with errStarved. Pebble prefers its own compactions to manual ones, and
// repeats them until their damage is cut out. Calls must not overlap.
func (s *suspects) untilStarved(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var retries atomic.Int64
	s.onRetry.Store(new(func() {
		if retries.Add(1) == starvingRetries {
			cancel(errStarved)
		}
	}))
	return ctx, func() {
		s.onRetry.Store(nil)
		cancel(nil)
	}
}

// isolate has flushes and compactions end their files at the bounds of damaged SSTables. Otherwise the key that renew
// writes would share a file with distant writes, and all that lies between them would be rewritten. Calls must not overlap.
func (s *suspects) isolate(damage []Damage) (stop func()) {
	var bounds [][]byte
	for _, d := range damage {
		if d.table != nil {
			last := d.table.Largest.UserKey
			bounds = append(bounds, d.table.Smallest.UserKey, keys.ImmediateSuccessor(nil, last[:keys.Split(last)]))
		}
	}
	slices.SortFunc(bounds, bytes.Compare)
	s.bounds.Store(&bounds)
	return func() { s.bounds.Store(nil) }
}

// span returns where files that begin at start have to end, which is no later than end. A nil end is no bound.
func (s *suspects) span(start, end []byte) []byte {
	if bounds := s.bounds.Load(); bounds != nil {
		for _, bound := range *bounds {
			if bytes.Compare(start, bound) < 0 {
				return earlierEnd(end, bound)
			}
		}
	}
	return end
}

// awaitsCompaction reports whether a cut waits for the compaction of a damaged file.
func (s *suspects) awaitsCompaction() bool { return s.onRetry.Load() != nil }

// asDamage returns an error as an ErrDamaged if metDamage was told of its cause, and otherwise nil.
func (e *engineCore) asDamage(err error) error {
	if errors.Is(err, storeapi.ErrDamaged) {
		return err
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil && e.suspects.heal {
		return e.metDamage(info.Path, info.Details)
	}
	return nil
}

// systemError is readError for the system entries at a key. Damage to Paxos state only fails the read, because the
// other replicas can form a majority. The node can't run without its other entries, so their damage stops the engine.
func (e *engineCore) systemError(op string, key []byte, err error) error {
	isPaxos := bytes.HasPrefix(key, keys.AppendSystem(nil, keys.SpaceSystem, storeapi.TableEntries))
	if damage := e.asDamage(err); damage != nil && !isPaxos {
		e.fail(fmt.Errorf("%w: %s: %s", storeapi.ErrCorrupt, op, damage.Error()))
	}
	return e.readError(op, err)
}

// suspectOnError wraps a data file that Pebble reads. Pebble reports a wrong checksum, but neither an unreadable sector
// nor a file that has become shorter.
func (e *engineCore) suspectOnError(path string, f vfs.File) vfs.File {
	if !e.suspects.heal || !storefile.IsData(path) {
		return f
	}
	return &suspectedFile{File: blockChecker{f}, core: e, path: path}
}

type suspectedFile struct {
	vfs.File
	core *engineCore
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

// Examine verifies the suspected files, and returns their damage. It also verifies the files that CutOutDamage would
// have to split, so that the result can be passed to it.
func (in *Integrity) Examine(ctx context.Context) (damage []Damage, err error) {
	if err := in.enter(); err != nil {
		return nil, err
	}
	defer in.leave()
	suspected, seen := in.suspects.all(), map[uint64]bool{}
	for next := slices.Sorted(maps.Keys(suspected)); len(next) > 0; {
		so, err := in.ScrubFiles(ctx, next, func(*Scrubbed, int) error { return nil })
		if err != nil {
			return nil, err
		}
		damage = append(damage, so.Damage...)
		for _, number := range next {
			if seen[number] = true; !isAmong(number, so.Damage) {
				in.suspects.clear(number)
			}
		}
		split, err := in.splitBy(possibleCuts(damage))
		if err != nil {
			return nil, err
		}
		next = slices.DeleteFunc(numbersOf(split), func(number uint64) bool { return seen[number] })
	}
	if len(damage) > 0 {
		if err := in.placement.checkPresent(); err != nil { // its files are not damaged, and will be back
			return nil, err
		}
	}
	for i := range damage {
		number, _ := storefile.Number(damage[i].File)
		damage[i].Met = suspected[number]
	}
	return damage, nil
}

// isAmong reports whether a file is one of the damaged ones.
func isAmong(number uint64, damage []Damage) bool {
	return slices.ContainsFunc(damage, func(d Damage) bool {
		damaged, ok := storefile.Number(d.File)
		return ok && damaged == number
	})
}

// numbersOf returns the numbers of the files that hold some SSTables, ascending.
func numbersOf(files []pebble.SSTableInfo) (numbers []uint64) {
	for i := range files {
		numbers = append(numbers, uint64(files[i].BackingSSTNum))
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}
