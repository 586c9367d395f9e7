package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// movePeriod is how often the mover looks for SSTables that are in the wrong tablespace.
	movePeriod = 10 * time.Second
	// moveRate bounds what it copies, in bytes per second.
	moveRate = 64 << 20
)

// Tablespaces is the part of the engine that moves files to their tablespaces, and watches the free space there.
type Tablespaces struct {
	*Store
	placement placement

	failure   atomic.Pointer[moveFailure]
	moved     atomic.Int64 // bytes
	tried     sync.Map     // mixedFile -> nil: a rewrite has left the file as it was
	blobSizes atomic.Value // map[uint64]uint64: the bytes of each blob file, as they were last listed
}

func (m *Tablespaces) start(o *Options) {
	m.show(o.Metrics)
	if m.placement.fs != nil && !o.Still && !o.scrubbing {
		m.jobs.Start(background.Job{Name: "tablespace_move", Tick: movePeriod, Wake: m.placement.look, Step: m.moveFiles})
		m.jobs.Go(m.watchTablespaces)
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
	p := &m.placement
	l := p.layout.Load()
	files, err := m.files()
	if err != nil {
		return nil, err
	}
	located, err := p.fs.Locate(m.dir)
	if err != nil {
		return nil, err
	}
	var list []storedFile
	tables := m.tables.Load()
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
		} else if tables.get(id) == nil && tables.indexes[id] == nil {
			f.home = f.at
		}
		list = append(list, f)
	}
	return append(list, m.storedBlobs(files, located)...), nil
}

// storedBlobs returns the blob files that SSTables refer to. They belong where those do.
func (m *Tablespaces) storedBlobs(files []pebble.SSTableInfo, located map[string]string) (list []storedFile) {
	l, tables := m.placement.layout.Load(), m.tables.Load()
	known, _ := m.blobSizes.Load().(map[uint64]uint64)
	sizes := make(map[uint64]uint64, len(known))
	defer m.blobSizes.Store(sizes)
	for i := range files {
		id := keys.TableOfBound(files[i].Smallest.UserKey)
		for _, number := range blobsOf(&files[i]) {
			if _, listed := sizes[number]; listed { // many SSTables refer to it
				continue
			}
			f := storedFile{name: storefile.BlobName(number)}
			if f.at = located[f.name]; f.at == "" {
				continue
			}
			delete(located, f.name)
			if f.bytes, f.home = known[number], f.at; f.bytes == 0 {
				info, err := m.fs.Stat(m.blobPath(number))
				if err != nil {
					continue // it was deleted meanwhile
				}
				f.bytes = uint64(info.Size())
			}
			sizes[number] = f.bytes
			if l != nil && tables.get(id) != nil {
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
	if m.closing.Load() || m.failed.Load() != nil {
		run.Finish()
		return nil
	}
	before := m.failure.Swap(failure)
	if failure == nil {
		return nil
	}
	if before == nil {
		m.logger.Error("storage: cannot move SSTables to their tablespace; they stay where they are, and the node keeps trying",
			"tablespace", failure.tablespace, "err", failure.err)
	}
	return fmt.Errorf("tablespace %s: %w", failure.tablespace, failure.err)
}

// movePass splits the files that cross a bound, and moves the others. It ends early when there is a new placement.
func (m *Tablespaces) movePass(ctx context.Context) (failure *moveFailure) {
	p := &m.placement
	files, err := m.storedFiles()
	if err != nil {
		return &moveFailure{tablespace.Default, err}
	}
	failed := map[string]bool{}
	for len(p.look) == 0 && ctx.Err() == nil && m.failed.Load() == nil {
		files = slices.DeleteFunc(files, func(f storedFile) bool { return f.mixed == nil && f.at == f.home || failed[f.home] })
		if len(files) == 0 {
			break
		}
		i := max(0, slices.IndexFunc(files, func(f storedFile) bool { return f.mixed != nil }))
		f := files[i]
		if err = m.roomFor(&f); err == nil && f.mixed == nil {
			err = p.fs.Move(m.fs.PathJoin(m.dir, f.name), f.home, func(bytes int) error { return m.paceMove(ctx, bytes) })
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
	if err := m.touch(*f.mixed); err != nil {
		return nil, err
	}
	if err := m.compactSpan(ctx, f.mixed.Start, f.mixed.End); err != nil {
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
		if err := m.space.admit(); err != nil {
			return err
		}
	}
	if g := m.placement.guards[f.home]; g != nil {
		g.check()
		return g.admit()
	}
	if usage, err := m.fs.GetDiskUsage(m.dir); err == nil && usage.AvailBytes < 2*m.space.floor+f.bytes {
		return fmt.Errorf("only %d MiB are free under %s: free some space", usage.AvailBytes>>20, m.dir)
	}
	return nil
}

func (m *Tablespaces) paceMove(ctx context.Context, bytes int) error {
	m.moved.Add(int64(bytes))
	return background.Sleep(ctx, time.Duration(bytes)*time.Second/moveRate)
}

// watchTablespaces follows their free space. It is apart from the data directory's, which a hung disk must not hide.
func (m *Tablespaces) watchTablespaces() {
	ticker := time.NewTicker(spacePeriod)
	defer ticker.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-ticker.C:
		}
		for _, t := range m.placement.fs.Tablespaces() {
			if g := m.placement.guards[t.Name]; g.full.Load() != g.check() {
				m.logger.Warn("storage: the free space of a tablespace crossed the reserve threshold", "tablespace", t.Name,
					"writes_refused", g.full.Load(), "free_bytes", g.free.Load(), "floor_bytes", g.floor, "dir", t.Dir)
			}
		}
	}
}

// Room returns the tablespaces other than the data directory, without Bytes and Waiting. It touches no disk.
func (m *Tablespaces) Room() (list []storeapi.TablespaceUsage) {
	if p := &m.placement; p.fs != nil {
		for _, t := range p.fs.Tablespaces() {
			list = append(list, p.guards[t.Name].usage(t.Name, t.Dir))
		}
	}
	return list
}

// Usage returns the node's tablespaces, the data directory first.
func (m *Tablespaces) Usage() []storeapi.TablespaceUsage {
	list := append([]storeapi.TablespaceUsage{m.space.usage(tablespace.Default, m.fs.PathDir(m.dir))}, m.Room()...)
	if m.placement.fs == nil {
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
			if err := m.placement.fs.CheckPresent(u.Dir); err != nil {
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
