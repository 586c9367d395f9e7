package timeline

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Folder is where the file is, in the data directory.
const Folder = "history"

const (
	fileName = "metrics"
	// rewriteAfter is how many samples are appended to the file before a new snapshot replaces it: an hour's.
	rewriteAfter = 3600 / SampleSeconds
	// retryAfter is how many samples pass before a file that could not be written is tried again: a minute's.
	retryAfter = 60 / SampleSeconds
)

// Options of Open.
type Options struct {
	FS     disk.FS
	Dir    string // of the file
	Logger *slog.Logger
	Now    func() time.Time
	// Read returns the gauges, and the counters since the process started. Only Reads and Writes count from the last
	// call, so that they need not name the idle tables.
	Read func() Point
	// Room returns an error while the disk is too full to write to.
	Room func() error
}

// Recorder samples a node's metrics into a Store and a file. Problems with the file are logged and never stop the node.
// Safe for concurrent use.
type Recorder struct {
	o Options

	mu      sync.Mutex // never held during I/O
	store   Store
	unsaved []Event

	// Only Run uses these.
	file         io.WriteCloser // nil: not open
	untilRewrite int
	failing      bool
}

// Open loads the history of earlier runs.
func Open(o Options) *Recorder {
	r := &Recorder{o: o}
	content, err := r.readFile()
	if err == nil {
		r.store, err = decodeFile(content)
	}
	switch {
	case errors.Is(err, errTail):
		o.Logger.Warn("the newest samples of the metrics history are discarded", "file", r.path(), "why", err)
	case err != nil && !errors.Is(err, os.ErrNotExist):
		o.Logger.Warn("the metrics history is discarded; the console's graphs start anew", "file", r.path(), "why", err)
	}
	return r
}

func (r *Recorder) path() string { return r.o.FS.PathJoin(r.o.Dir, fileName) }

func (r *Recorder) readFile() ([]byte, error) {
	f, err := r.o.FS.Open(r.path())
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(f)
	return content, errors.Join(err, f.Close())
}

// Note records an event that happens now. A node is recorded as up only if it was last recorded as down, because every
// member is reported up when gossip starts.
func (r *Recorder) Note(e Event) {
	e.Time = r.o.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.Kind == NodeUp && !r.lastSeenDown(e.Subject) {
		return
	}
	r.store.Note(e)
	if len(r.unsaved) < 2*MaxEvents { // the next snapshot has the rest
		r.unsaved = append(r.unsaved, e)
	}
}

func (r *Recorder) lastSeenDown(address string) bool {
	for _, e := range slices.Backward(r.store.Events) {
		if e.Kind == NodeRestarted { // what this node saw before is out of date
			break
		}
		if e.Subject == address && (e.Kind == NodeUp || e.Kind == NodeDown) {
			return e.Kind == NodeDown
		}
	}
	return false
}

// Excerpt answers a query.
func (r *Recorder) Excerpt(q Query) Excerpt {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.Excerpt(q)
}

// Run takes samples until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	const interval = SampleSeconds * time.Second
	defer func() { r.report(r.closeFile()) }()
	before := r.o.Read()
	for clock.Sleep(ctx, interval-time.Duration(r.o.Now().UnixNano())%interval) == nil {
		const early = 100 * time.Millisecond // timers do not run by the wall clock
		start := r.o.Now().Add(early).Truncate(interval).Unix() - SampleSeconds
		reading := r.o.Read()
		sample := reading.since(before)
		sample.Start, before = start, reading
		r.record(sample)
	}
}

func (r *Recorder) record(sample Point) {
	r.untilRewrite--
	rewrite := r.untilRewrite <= 0
	r.mu.Lock()
	r.store.Add(sample)
	events, snapshot := r.unsaved, r.store
	r.unsaved = nil
	if rewrite { // only this goroutine modifies the points
		snapshot.Events = slices.Clone(snapshot.Events)
	}
	r.mu.Unlock()

	if !rewrite && r.file == nil {
		return
	}
	err := r.o.Room()
	switch {
	case err != nil:
	case rewrite:
		r.untilRewrite = rewriteAfter
		err = r.rewrite(&snapshot)
	default:
		err = r.append(entry{Sample: &sample, Events: events})
	}
	if err != nil {
		r.untilRewrite = retryAfter
		err = errors.Join(err, r.closeFile())
	}
	r.report(err)
}

// report logs the first error of a run of them.
func (r *Recorder) report(err error) {
	if err != nil && !r.failing {
		r.o.Logger.Warn("cannot save the metrics history; it is kept in memory", "file", r.path(), "why", err)
	}
	r.failing = err != nil
}

func (r *Recorder) append(e entry) error {
	record, err := appendRecord(nil, e)
	if err == nil {
		_, err = r.file.Write(record)
	}
	return err
}

// rewrite replaces the file by a snapshot, and leaves it open for appending.
func (r *Recorder) rewrite(s *Store) error {
	content, err := encodeFile(s)
	if err = errors.Join(err, r.closeFile(), disk.MakeDir(r.o.FS, r.o.Dir)); err != nil {
		return err
	}
	temporary := r.path() + ".tmp"
	f, err := r.o.FS.Create(temporary, Folder)
	if err != nil {
		return err
	}
	r.file = f
	if _, err := f.Write(content); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := r.o.FS.Rename(temporary, r.path()); err != nil {
		return err
	}
	return disk.SyncDir(r.o.FS, r.o.Dir)
}

func (r *Recorder) closeFile() error {
	f := r.file
	if r.file = nil; f == nil {
		return nil
	}
	return f.Close()
}
