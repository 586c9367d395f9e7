package storage

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func scrubbed(t *testing.T, e *Engine) []Damage {
	return must(e.Integrity.Scrub(t.Context(), func(*Scrubbed, int) error { return nil })).Damage
}

// layered has old rows in the last level, and newer ones and deletions in two files above.
func layered(t *testing.T, fs disk.FS) *Engine {
	e, value, random := openTest(t, fs, func(o *Options) { o.scrubbing = true }), make([]byte, 500), rand.NewChaCha8([32]byte{})
	for layer := range 3 {
		var ms []row.Mutation
		for i := 0; i < 1200; i += layer + 1 {
			must(random.Read(value))
			ms = append(ms, insert(testTable, fmt.Sprint(i), "c", int64(layer+1), string(value)))
			if layer == 1 && i%10 == 0 {
				ms = append(ms, headerMutation(testTable, fmt.Sprint(i+1), row.Header{Deletion: 2}))
			}
		}
		apply(t, e, ms...)
		check(t, errors.Join(e.PutSystem(storeapi.Pair{Key: "vote", Value: []byte{byte(layer)}}), e.db.Flush()))
		if layer == 0 {
			check(t, e.db.Compact(t.Context(), []byte{0}, []byte{1}, false))
		}
	}
	return e
}

// spoil changes a file; nil: it is gone.
func spoil(t *testing.T, fs disk.FS, path string, how func([]byte) []byte) {
	f := must(fs.Open(path))
	content := how(must(io.ReadAll(f)))
	check(t, errors.Join(f.Close(), fs.Remove(path)))
	if content != nil {
		f = must(fs.Create(path, vfs.WriteCategoryUnspecified))
		must(f.Write(content))
		check(t, f.Close())
	}
}

// Whatever is damaged, what stays is right, and what goes is known as lost.
func TestMendLosesWhatItNamesAndNothingElse(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range 36 {
		fs, r, spec := disk.Crashable(), rand.New(rand.NewPCG(uint64(seed), 0)), storeapi.ReadSpec{Storage: testTable, Range: everything}
		e := layered(t, fs)
		before := readAll(t, e, spec)
		files := slices.DeleteFunc(must(e.files()), func(f pebble.SSTableInfo) bool { return keys.TableOf(f.Largest.UserKey) == 0 })
		check(t, e.Close())
		kind, hit := seed%6, r.Perm(len(files))[:1+r.IntN(2)]
		for _, i := range hit {
			spoil(t, fs, e.pathOf(&files[i]), []func([]byte) []byte{
				func(b []byte) []byte { return b[:r.IntN(len(b))] },
				func([]byte) []byte { return nil },
				func(b []byte) []byte { b[len(b)-1-r.IntN(2500)] ^= 4; return b }, // index, filter or footer
				func(b []byte) []byte { b[r.IntN(len(b)*9/10)] ^= 4; return b },
			}[min(kind, 3)])
		}
		e = must(OpenToScrub(Options{FS: fs, Dir: e.dir}))
		damage := scrubbed(t, e)
		if err := errors.Join(e.Integrity.CutOutDamage(t.Context(), damage), e.Close()); len(damage) != len(hit) || err != nil {
			t.Fatalf("seed %d: of %d: %v: %v", seed, len(hit), damage, err)
		}
		e = openTest(t, fs, func(o *Options) { o.Still = true })
		lost := must(e.Lost())
		want := slices.DeleteFunc(slices.Clone(before), func(r readRow) bool {
			return slices.ContainsFunc(lost, func(s Span) bool { return s.Meets(new(partition(testTable, r.key))) })
		})
		if got := readAll(t, e, spec); !slices.Equal(got, want) || len(scrubbed(t, e)) > 0 || kind >= 3 && len(got) < len(before)/2 {
			t.Fatalf("seed %d: %d of %d rows, want %d; lost %v; %v", seed, len(got), len(before), len(want), lost, scrubbed(t, e))
		}
		check(t, e.Close())
	}
}

func TestVotesAreNotCutOut(t *testing.T) {
	fs := disk.Crashable()
	e := layered(t, fs)
	defer func() { check(t, e.Close()) }()
	files := slices.DeleteFunc(must(e.files()), func(f pebble.SSTableInfo) bool { return keys.TableOf(f.Smallest.UserKey) != 0 })
	spoil(t, fs, e.pathOf(&files[0]), func(b []byte) []byte { b[3] ^= 1; return b })
	if damage := scrubbed(t, e); !errors.Is(e.Integrity.CutOutDamage(t.Context(), damage), storeapi.ErrCorrupt) || len(damage[0].Spans) > 0 {
		t.Error(damage)
	}
}
