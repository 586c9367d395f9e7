// Package tablespaces places the files of tables on further disks. Start reading at Tablespaces.
package tablespaces

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// MovePeriod is how often the mover looks for SSTables that are in the wrong tablespace.
	MovePeriod = 10 * time.Second
	// moveRate bounds what it copies, in bytes per second.
	moveRate = 64 << 20
)

// Tablespaces moves files to their tablespaces, and watches the free space there.
type Tablespaces struct {
	*core.Store
	Placement placement

	failure   atomic.Pointer[moveFailure]
	moved     atomic.Int64 // bytes
	tried     sync.Map     // mixedFile -> nil: a rewrite has left the file as it was
	blobSizes atomic.Value // map[uint64]uint64: the bytes of each blob file, as they were last listed
}

func (m *Tablespaces) Start(o *core.Options) {
	m.show(o.Metrics)
	if m.Placement.fs != nil && !o.Still && !o.Scrubbing {
		m.Jobs.Start(background.Job{Name: "tablespace_move", Tick: MovePeriod, Wake: m.Placement.look, Step: m.moveFiles})
		m.Jobs.Go(m.watchTablespaces)
	}
}

// moveFailure is the first error of the mover's last pass.
type moveFailure struct {
	tablespace string
	err        error
}

// storedFile is an SSTable or a blob file, with where it is and where it belongs.
type storedFile struct {
	name     string
	bytes    uint64
	at, home string
	mixed    *pebble.KeyRange // not nil: it has to be split first, and this part belongs in home
}

// mixedFile names one attempt to split a file.
type mixedFile struct{ name, start, end string }

func (f *storedFile) attempt() mixedFile {
	return mixedFile{f.name, string(f.mixed.Start), string(f.mixed.End)}
}

// storedFiles returns the store's SSTables. Until the first Place, and for a dropped table, they belong where they are.
func (m *Tablespaces) storedFiles() ([]storedFile, error) {
	p := &m.Placement
	l := p.layout.Load()
	files, err := m.SSTables()
	if err != nil {
		return nil, err
	}
	located, err := p.fs.Locate(m.Dir)
	if err != nil {
		return nil, err
	}
	var list []storedFile
	tables := m.Tables.Load()
	for i := range files {
		f := storedFile{name: files[i].BackingSSTNum.String() + ".sst", bytes: files[i].Size}
		if f.at = located[f.name]; f.at == "" {
			continue
		}
		delete(located, f.name) // of virtual SSTables that share a file, the first decides
		id := keys.TableOfBound(files[i].Smallest.UserKey)
		if f.home = f.at; l != nil {
			f.home, f.mixed = l.homeOf(&files[i])
		}
		if f.mixed != nil {
			if _, tried := m.tried.Load(f.attempt()); tried {
				f.mixed = nil
			} else {
				f.home = l.from(f.mixed.Start).tablespace
			}
		} else if tables.Get(id) == nil && tables.Indexes[id] == nil {
			f.home = f.at
		}
		list = append(list, f)
	}
	return append(list, m.storedBlobs(files, located)...), nil
}

// storedBlobs returns the blob files that SSTables refer to. They belong where those do.
func (m *Tablespaces) storedBlobs(files []pebble.SSTableInfo, located map[string]string) (list []storedFile) {
	l, tables := m.Placement.layout.Load(), m.Tables.Load()
	known, _ := m.blobSizes.Load().(map[uint64]uint64)
	sizes := make(map[uint64]uint64, len(known))
	defer m.blobSizes.Store(sizes)
	for i := range files {
		id := keys.TableOfBound(files[i].Smallest.UserKey)
		for _, number := range storefile.BlobsOf(&files[i]) {
			if _, listed := sizes[number]; listed { // many SSTables refer to it
				continue
			}
			f := storedFile{name: storefile.BlobName(number)}
			if f.at = located[f.name]; f.at == "" {
				continue
			}
			delete(located, f.name)
			if f.bytes, f.home = known[number], f.at; f.bytes == 0 {
				info, err := m.FS.Stat(m.BlobPath(number))
				if err != nil {
					continue // it was deleted meanwhile
				}
				f.bytes = uint64(info.Size())
			}
			sizes[number] = f.bytes
			if l != nil && tables.Get(id) != nil {
				f.home, _ = l.homeOf(&files[i])
			}
			list = append(list, f)
		}
	}
	return list
}

// moveFiles moves SSTables to where they belong.
func (m *Tablespaces) moveFiles(ctx context.Context, run *background.Run) error {
	if run.Ticked {
		m.ageLayout()
	}
	failure := m.movePass(ctx)
	if m.Closing.Load() || m.Failed.Load() != nil {
		run.Finish()
		return nil
	}
	before := m.failure.Swap(failure)
	if failure == nil {
		return nil
	}
	if before == nil {
		m.Logger.Error("storage: cannot move SSTables to their tablespace; they stay where they are, and the node keeps trying",
			"tablespace", failure.tablespace, "err", failure.err)
	}
	return fmt.Errorf("tablespace %s: %w", failure.tablespace, failure.err)
}

// movePass splits the files that cross a bound, and moves the others. It ends early when there is a new placement.
func (m *Tablespaces) movePass(ctx context.Context) (failure *moveFailure) {
	p := &m.Placement
	files, err := m.storedFiles()
	if err != nil {
		return &moveFailure{tablespace.Default, err}
	}
	failed := map[string]bool{}
	for len(p.look) == 0 && ctx.Err() == nil && m.Failed.Load() == nil {
		files = slices.DeleteFunc(files, func(f storedFile) bool { return f.mixed == nil && f.at == f.home || failed[f.home] })
		if len(files) == 0 {
			break
		}
		i := max(0, slices.IndexFunc(files, func(f storedFile) bool { return f.mixed != nil }))
		f := files[i]
		if err = m.roomFor(&f); err == nil && f.mixed == nil {
			err = p.fs.Move(m.FS.PathJoin(m.Dir, f.name), f.home, func(bytes int) error { return m.paceMove(ctx, bytes) })
			files = slices.Delete(files, i, i+1)
		} else if err == nil {
			files, err = m.split(ctx, &f)
		}
		if failed[f.home] = err != nil; err != nil && failure == nil {
			failure = &moveFailure{f.home, err}
		}
	}
	return failure
}

// split has a file that crosses a bound compacted, and returns the files that the store has then. A file without live
// keys in its placed part may stay as it is.
func (m *Tablespaces) split(ctx context.Context, f *storedFile) ([]storedFile, error) {
	if err := m.Touch(*f.mixed); err != nil {
		return nil, err
	}
	if err := m.CompactSpan(ctx, f.mixed.Start, f.mixed.End); err != nil {
		return nil, err
	}
	m.tried.Store(f.attempt(), nil)
	files, err := m.storedFiles()
	m.tried.Range(func(attempt, _ any) bool {
		if !slices.ContainsFunc(files, func(f storedFile) bool { return f.name == attempt.(mixedFile).name }) {
			m.tried.Delete(attempt)
		}
		return true
	})
	return files, err
}

// roomFor refuses a move to a full disk. A move never makes the data directory full, which would stop all writes.
func (m *Tablespaces) roomFor(f *storedFile) error {
	if f.mixed != nil {
		if err := m.Space.Admit(); err != nil {
			return err
		}
	}
	if g := m.Placement.guards[f.home]; g != nil {
		g.Check()
		return g.Admit()
	}
	if usage, err := m.FS.GetDiskUsage(m.Dir); err == nil && usage.AvailBytes < 2*m.Space.Floor+f.bytes {
		return fmt.Errorf("only %d MiB are free under %s: free some space", usage.AvailBytes>>20, m.Dir)
	}
	return nil
}

func (m *Tablespaces) paceMove(ctx context.Context, bytes int) error {
	m.moved.Add(int64(bytes))
	return background.Sleep(ctx, time.Duration(bytes)*time.Second/moveRate)
}

// watchTablespaces follows their free space. It is apart from the data directory's, which a hung disk must not hide.
func (m *Tablespaces) watchTablespaces() {
	ticker := time.NewTicker(space.Period)
	defer ticker.Stop()
	for {
		select {
		case <-m.Stopping:
			return
		case <-ticker.C:
		}
		for _, t := range m.Placement.fs.Tablespaces() {
			if g := m.Placement.guards[t.Name]; g.Full.Load() != g.Check() {
				m.Logger.Warn("storage: the free space of a tablespace crossed the reserve threshold", "tablespace", t.Name,
					"writes_refused", g.Full.Load(), "free_bytes", g.Free.Load(), "floor_bytes", g.Floor, "dir", t.Dir)
			}
		}
	}
}

// Room returns the tablespaces other than the data directory, without Bytes and Waiting. It touches no disk.
func (m *Tablespaces) Room() (list []storeapi.TablespaceUsage) {
	if p := &m.Placement; p.fs != nil {
		for _, t := range p.fs.Tablespaces() {
			list = append(list, p.guards[t.Name].Usage(t.Name, t.Dir))
		}
	}
	return list
}

// Usage returns the node's tablespaces, the data directory first.
func (m *Tablespaces) Usage() []storeapi.TablespaceUsage {
	list := append([]storeapi.TablespaceUsage{m.Space.Usage(tablespace.Default, m.FS.PathDir(m.Dir))}, m.Room()...)
	if m.Placement.fs == nil {
		list[0].Bytes = m.FileBytes()
		return list
	}
	files, err := m.storedFiles()
	failure := m.failure.Load()
	if err != nil {
		failure = &moveFailure{tablespace.Default, err}
	}
	for i := range list {
		u := &list[i]
		for _, f := range files {
			if f.at == u.Name {
				u.Bytes += f.bytes
			}
			if f.home == u.Name && (f.at != f.home || f.mixed != nil) {
				u.Waiting += f.bytes
			}
		}
		if failure != nil && failure.tablespace == u.Name {
			u.Error = failure.err.Error()
		}
		if u.Name != tablespace.Default {
			if err := m.Placement.fs.CheckPresent(u.Dir); err != nil {
				u.Error = err.Error()
			}
		}
	}
	return list
}

func (m *Tablespaces) show(r *metrics.Registry) {
	gauge := func(name, help string, list func() []storeapi.TablespaceUsage, value func(storeapi.TablespaceUsage) uint64) {
		r.GaugeVecFunc(name, help, []string{"tablespace"}, func(emit metrics.Emit) {
			for _, u := range list() {
				emit(float64(value(u)), u.Name)
			}
		})
	}
	gauge("nodedb_tablespace_bytes", "Size of the SSTables in a tablespace. The data directory is called default.",
		m.Usage, func(u storeapi.TablespaceUsage) uint64 { return u.Bytes })
	gauge("nodedb_tablespace_waiting_bytes", "Size of the SSTables that have yet to move to a tablespace.",
		m.Usage, func(u storeapi.TablespaceUsage) uint64 { return u.Waiting })
	gauge("nodedb_tablespace_spare_bytes", "Disk space left until the node refuses writes to the tables of a tablespace.",
		m.Room, func(u storeapi.TablespaceUsage) uint64 { return u.Spare })
	r.CounterFunc("nodedb_tablespace_moved_bytes_total", "Bytes that the node has copied between tablespaces.",
		func() float64 { return float64(m.moved.Load()) })
}
