package storetest

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func Healing(o *core.Options) { o.Heal, o.SalvageDir = true, "snapshots" }

// Uncompacted keeps the file that a test damages in use.
func Uncompacted(o *core.Options) { o.Scrubbing = true }

// IntoStore salvages all rows.
type IntoStore struct{ *storage.Engine }

func (IntoStore) Wanted(s lostspan.Span) []vnodes.Range { return []vnodes.Range{s.Range()} }
func (s IntoStore) Restore(ms []row.Mutation) error     { return s.ApplyParts(ms) }

func (IntoStore) MayBePurged(row.StorageID, vnodes.Token) int64 { return row.NoDeletion }

func LargestFile(e *storage.Engine) string {
	f := slices.MaxFunc(Must(e.SSTables()), func(a, b pebble.SSTableInfo) int { return int(a.Size) - int(b.Size) })
	return e.PathOf(&f)
}

func CutOutSuspects(t *testing.T, e *storage.Engine) {
	t.Helper()
	damage := Must(e.Integrity.Examine(t.Context()))
	if len(damage) == 0 {
		t.Fatal("no damage was found")
	}
	Check(t, e.Integrity.CutOutDamage(t.Context(), damage))
}

// RegainFrom rebuilds the lost spans from a replica, which may be nil.
func RegainFrom(t *testing.T, e, replica *storage.Engine) {
	t.Helper()
	loss := Must(e.Integrity.Salvage(t.Context(), IntoStore{e}))
	for _, s := range loss.Spans {
		spec := storeapi.ReadSpec{Storage: s.Storage, Range: s.Range()}
		for more := replica != nil; more; more = spec.After != nil {
			ms, stop, err := row.PageMutations(s.Storage, Must(replica.Read(t.Context(), &spec, nil)))
			Check(t, errors.Join(err, e.ApplyParts(ms)))
			spec.After = stop
		}
		Check(t, e.Integrity.Regained(loss, s))
	}
	Must(e.Integrity.Salvage(t.Context(), IntoStore{e}))
	if kept, damage := Must(e.Integrity.AllCuts()), Scrubbed(t, e); len(kept)+len(damage)+len(Must(e.Lost())) > 0 {
		t.Fatalf("after the rebuild: checkpoints %v, damage %v", kept, damage)
	}
}

func Scrubbed(t *testing.T, e *storage.Engine) []integrity.Damage {
	return Must(e.Integrity.Scrub(t.Context(), func(*integrity.Scrubbed, int) error { return nil })).Damage
}

// Layered has old rows in the last level, and newer ones and deletions in two files above.
func Layered(t *testing.T, fs disk.FS) *storage.Engine {
	e, value, random := OpenTest(t, fs, func(o *core.Options) { o.Scrubbing = true }), make([]byte, 500), rand.NewChaCha8([32]byte{})
	for layer := range 3 {
		var ms []row.Mutation
		for i := 0; i < 1200; i += layer + 1 {
			Must(random.Read(value))
			ms = append(ms, Insert(TestTable, fmt.Sprint(i), "c", int64(layer+1), string(value)))
			if layer == 1 && i%10 == 0 {
				ms = append(ms, HeaderMutation(TestTable, fmt.Sprint(i+1), row.Header{Deletion: 2}))
			}
		}
		Apply(t, e, ms...)
		Check(t, errors.Join(e.PutSystem(storeapi.Pair{Key: "vote", Value: []byte{byte(layer)}}), e.DB.Flush()))
		if layer == 0 {
			Check(t, e.DB.Compact(t.Context(), []byte{0}, []byte{1}, false))
		}
	}
	return e
}

// Spoil changes a file; nil: it is gone.
func Spoil(t *testing.T, fs disk.FS, path string, how func([]byte) []byte) {
	f := Must(fs.Open(path))
	content := how(Must(io.ReadAll(f)))
	Check(t, errors.Join(f.Close(), fs.Remove(path)))
	if content != nil {
		f = Must(fs.Create(path, vfs.WriteCategoryUnspecified))
		Must(f.Write(content))
		Check(t, f.Close())
	}
}
