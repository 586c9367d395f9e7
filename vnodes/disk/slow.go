package disk

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Device is a slow disk for tests: it delays and counts the reads and syncs of the file systems that it wraps. It serves
// any number of them at once. The zero value counts, and delays nothing.
//
// In a synctest bubble the delays pass in virtual time, so an operation's duration divided by the delay is the number
// of its sequential waits. Pebble holds mutexes during some syncs of its manifest, and a goroutine that waits for a
// mutex stops virtual time. Delay only SSTables, blob files and the commit log there.
type Device struct {
	// Only selects the files by name, when they are opened. If it is nil, all files are delayed and counted.
	Only func(name string) bool

	Reads, Syncs Queue
}

// Queue is one kind of operation of a Device.
type Queue struct {
	delay atomic.Int64

	mu       sync.Mutex
	inFlight int
	counts   Counts
}

// Counts describes the operations that a Queue has begun.
type Counts struct {
	Calls       int
	Bytes       int // that reads asked for
	MaxInFlight int
}

// Delay sets the duration of each later operation.
func (q *Queue) Delay(d time.Duration) { q.delay.Store(int64(d)) }

// Take returns the counts and resets them.
func (q *Queue) Take() Counts {
	q.mu.Lock()
	defer q.mu.Unlock()
	counts := q.counts
	q.counts = Counts{}
	return counts
}

func (q *Queue) wait(bytes int) {
	q.mu.Lock()
	q.inFlight++
	q.counts.Calls++
	q.counts.Bytes += bytes
	q.counts.MaxInFlight = max(q.counts.MaxInFlight, q.inFlight)
	q.mu.Unlock()

	time.Sleep(time.Duration(q.delay.Load()))

	q.mu.Lock()
	q.inFlight--
	q.mu.Unlock()
}

// Wrap returns fs with its files on the device.
func (d *Device) Wrap(fs FS) FS { return &slowFS{fs, d} }

type slowFS struct {
	vfs.FS
	device *Device
}

func (s *slowFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil || s.device.Only != nil && !s.device.Only(name) {
		return f, err
	}
	return &slowFile{f, s.device}, nil
}

// Open implements vfs.FS.
func (s *slowFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(name, o...)
	return s.wrap(name, f, err)
}

// Create implements vfs.FS.
func (s *slowFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.Create(name, c)
	return s.wrap(name, f, err)
}

// ReuseForWrite implements vfs.FS.
func (s *slowFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.ReuseForWrite(oldname, newname, c)
	return s.wrap(newname, f, err)
}

// OpenReadWrite implements vfs.FS.
func (s *slowFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.OpenReadWrite(name, c, o...)
	return s.wrap(name, f, err)
}

// OpenDir implements vfs.FS.
func (s *slowFS) OpenDir(name string) (vfs.File, error) {
	f, err := s.FS.OpenDir(name)
	return s.wrap(name, f, err)
}

// Unwrap implements vfs.FS.
func (s *slowFS) Unwrap() vfs.FS { return s.FS }

type slowFile struct {
	vfs.File
	device *Device
}

// Read implements vfs.File.
func (f *slowFile) Read(p []byte) (int, error) {
	f.device.Reads.wait(len(p))
	return f.File.Read(p)
}

// ReadAt implements vfs.File.
func (f *slowFile) ReadAt(p []byte, offset int64) (int, error) {
	f.device.Reads.wait(len(p))
	return f.File.ReadAt(p, offset)
}

// Sync implements vfs.File.
func (f *slowFile) Sync() error {
	f.device.Syncs.wait(0)
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *slowFile) SyncData() error {
	f.device.Syncs.wait(0)
	return f.File.SyncData()
}

// Fd implements vfs.File. It hides the descriptor, so that no read bypasses the device.
func (f *slowFile) Fd() uintptr { return vfs.InvalidFd }
