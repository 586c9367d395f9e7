// Package snapshot keeps a node's snapshots: folders of hard links to the store's files, each with the ring and the schema of its moment. It may import vnodes and
// gossip/metalog. Start reading at Shelf.
package snapshot

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// Version is that of a Snapshot's JSON.
const Version = 1

// description is the file that is written last and deleted first: a folder without it is no snapshot.
const description = "snapshot.json"

// CommitsFile has mutations, one after the other, that complete the transactions in a snapshot's store.
const CommitsFile = "commits"

// MovedPrefix and the epoch of a ring name the snapshot that keeps the ranges which moved away under that ring.
const MovedPrefix = "moved-"

// ErrInvalid says that a name is malformed, taken or unknown.
var ErrInvalid = errors.New("snapshot")

// IsName reports whether a snapshot, or one of its files, can be called so.
var IsName = regexp.MustCompile(`^\w[\w.-]{0,127}$`).MatchString

// These descriptions are both stored beside a snapshot and served by the admin routes.
type (
	Snapshot = api.Snapshot
	File     = api.File
	LostSpan = api.LostSpan
)

// sameContentAs has the cluster versions that add nothing to the schema, the ring or the rows of a snapshot, each with
// the last version that did.
var sameContentAs = map[byte]byte{20: 19}

// encodeState records the version that a reader of the snapshot needs, in place of the cluster's. Commands refuse a
// state of a later version than their own. It leaves out the cluster's secret.
func encodeState(st *metalog.State) []byte {
	recorded := *st
	recorded.Secret, recorded.Catalog = metalog.Secret{}, schema.EndedTokens.RemovedFrom(st.Catalog)
	if earlier, ok := sameContentAs[st.Version]; ok {
		recorded.Version = earlier
	}
	return recorded.Append(nil)
}

// SpansOf converts spans.
func SpansOf(spans []lostspan.Span) (list []LostSpan) {
	for _, s := range spans {
		list = append(list, LostSpan(s))
	}
	return list
}

// Shelf is the folder of a node's snapshots. Safe for concurrent use.
type Shelf struct {
	FS     disk.FS
	Dir    string
	Store  *storage.Engine
	Logger *slog.Logger

	changing sync.Mutex
	leases   leases

	empty     []storeFile // nil until takeRows needs it
	lastYoung string      // the folder of the newest young snapshot, which may be gone
}

// Take links what is flushed of some tables, and completes s. REQUIRES: st stays the node's state meanwhile.
func (h *Shelf) Take(s *Snapshot, st *metalog.State, tables []*schema.Table, flushed integrity.Flushed) error {
	return h.put(s, st, tables, func(dir string) (map[string]uint32, error) {
		var ids []row.StorageID
		for _, t := range tables {
			ids = append(ids, t.Storage)
		}
		err := h.Store.Checkpoint(dir, ids)
		s.Lost = SpansOf(flushed.Lost(ids))
		return nil, err
	})
}

// put makes a snapshot of the files that fill puts into a new folder. fill returns the checksums of those that have none.
func (h *Shelf) put(
	s *Snapshot, st *metalog.State, tables []*schema.Table, fill func(dir string) (map[string]uint32, error),
) error {
	if !IsName(s.Name) {
		return fmt.Errorf("%w %q: a name must have at most 128 characters, all of them letters, digits, _, . or -",
			ErrInvalid, s.Name)
	}
	h.changing.Lock()
	defer h.changing.Unlock()
	dir := h.FS.PathJoin(h.Dir, s.Name)
	if _, err := h.FS.Stat(dir); err == nil {
		return fmt.Errorf("%w %s already exists", ErrInvalid, s.Name)
	}
	s.Version, s.State = Version, encodeState(st)
	for _, t := range tables {
		s.Tables = append(s.Tables, t.Keyspace+"."+t.Name)
	}
	if err := h.markUnfinished(s.Name, !s.Young); err != nil {
		return err
	}
	sums, err := fill(dir)
	if err == nil {
		err = h.describe(dir, s, sums)
	}
	if err != nil {
		return errors.Join(err, h.remove(s.Name))
	}
	if s.Young { // it is not synced, so it keeps its mark
		return nil
	}
	h.leases.renew(s.Name)
	return h.unmark(s.Name, true)
}

// writeFile creates a file. It may change data.
func (h *Shelf) writeFile(path string, data []byte, sync bool) error {
	f, err := h.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// AddCommits writes a snapshot's CommitsFile.
func (h *Shelf) AddCommits(name string, commits []row.Mutation) (Snapshot, error) {
	h.changing.Lock()
	defer h.changing.Unlock()
	s, err := h.read(name)
	if err != nil || len(commits) == 0 {
		return s, err
	}
	var data []byte
	for i := range commits {
		data = commits[i].Append(data)
	}
	dir, sum := h.FS.PathJoin(h.Dir, name), crc32.ChecksumIEEE(data)
	if err := h.writeFile(h.FS.PathJoin(dir, CommitsFile), data, true); err != nil {
		return s, err
	}
	s.Files = nil
	err = h.describe(dir, &s, map[string]uint32{CommitsFile: sum})
	return s, err
}

func (h *Shelf) describe(dir string, s *Snapshot, sums map[string]uint32) error {
	names, err := h.FS.List(dir)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if name == description {
			continue
		}
		info, err := h.FS.Stat(h.FS.PathJoin(dir, name))
		if err != nil {
			return err
		}
		s.Files = append(s.Files, File{Name: name, Bytes: info.Size(), Written: info.ModTime().UnixNano(), CRC32: sums[name]})
	}
	if !s.Young {
		return disk.WriteJSON(h.FS, dir, description, s)
	}
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return h.writeFile(h.FS.PathJoin(dir, description), text, false)
}

// Has reports whether a complete snapshot of that name exists.
func (h *Shelf) Has(name string) bool {
	_, err := h.read(name)
	return err == nil
}

// Open opens a file of a snapshot.
func (h *Shelf) Open(name, file string) (vfs.File, error) {
	if IsName(name) && IsName(file) {
		if f, err := h.FS.Open(h.FS.PathJoin(h.Dir, name, file)); !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	return nil, fmt.Errorf("%w %q does not exist on this node, or has no file %q", ErrInvalid, name, file)
}

func (h *Shelf) read(name string) (s Snapshot, err error) {
	f, err := h.Open(name, description)
	if err != nil {
		return s, err
	}
	if err := errors.Join(json.NewDecoder(f).Decode(&s), f.Close()); err != nil {
		if h.isMarked(name) {
			return s, fmt.Errorf("%w %s is unfinished", ErrInvalid, name)
		}
		return s, fmt.Errorf("reading the metadata of snapshot %s: %w", name, err)
	}
	return s, nil
}

func (h *Shelf) names() ([]string, error) {
	names, err := h.FS.List(h.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !IsName(name) }), err
}

// List gives all snapshots, by name.
func (h *Shelf) List() ([]Snapshot, error) {
	names, err := h.names()
	all := []Snapshot{}
	for _, name := range names {
		if s, bad := h.read(name); bad == nil {
			all = append(all, s)
		} else if !errors.Is(bad, ErrInvalid) {
			err = errors.Join(err, bad)
		}
	}
	return all, err
}

// Clear deletes a snapshot, if it is there.
func (h *Shelf) Clear(name string) error {
	if !IsName(name) {
		return fmt.Errorf("%w %q: invalid name", ErrInvalid, name)
	}
	h.changing.Lock()
	defer h.changing.Unlock()
	return h.remove(name)
}

func (h *Shelf) remove(name string) error {
	wasMarked := h.isMarked(name)
	if !wasMarked {
		_ = h.markUnfinished(name, true) // a full disk must not prevent the removal; only a crash would miss the mark
	}
	if err := h.FS.Remove(h.FS.PathJoin(h.Dir, name, description)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := h.FS.RemoveAll(h.FS.PathJoin(h.Dir, name)); err != nil {
		return err
	}
	h.leases.forget(name)
	return h.unmark(name, !wasMarked)
}

// Expire deletes the snapshots whose time is up or whose lease has ended, and what a crash left of a snapshot.
func (h *Shelf) Expire(now time.Time) error {
	h.changing.Lock()
	defer h.changing.Unlock()
	names, err := h.names()
	for _, name := range names {
		if s, bad := h.read(name); errors.Is(bad, ErrInvalid) {
			err = errors.Join(err, h.removeUnfinished(name))
		} else if bad == nil && !s.Expires.IsZero() && s.Expires.Before(now) {
			err = errors.Join(err, h.remove(name))
		} else if bad == nil && h.leases.ended(&s) {
			h.Logger.Info("deleting a snapshot whose lease was not renewed; its backup was interrupted", "name", name)
			err = errors.Join(err, h.remove(name))
		}
	}
	return err
}
