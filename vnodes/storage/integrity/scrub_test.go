package integrity_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Whatever is damaged, what stays is right, and what goes is known as lost.
func TestMendLosesWhatItNamesAndNothingElse(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range 36 {
		fs, r, spec := disk.Crashable(), rand.New(rand.NewPCG(uint64(seed), 0)), storeapi.ReadSpec{Storage: TestTable, Range: Everything}
		e := Layered(t, fs)
		before := ReadAll(t, e, spec)
		files := slices.DeleteFunc(Must(e.SSTables()), func(f pebble.SSTableInfo) bool { return keys.TableOf(f.Largest.UserKey) == 0 })
		Check(t, e.Close())
		kind, hit := seed%6, r.Perm(len(files))[:1+r.IntN(2)]
		for _, i := range hit {
			Spoil(t, fs, e.PathOf(&files[i]), []func([]byte) []byte{
				func(b []byte) []byte { return b[:r.IntN(len(b))] },
				func([]byte) []byte { return nil },
				func(b []byte) []byte { b[len(b)-1-r.IntN(2500)] ^= 4; return b }, // index, filter or footer
				func(b []byte) []byte { b[r.IntN(len(b)*9/10)] ^= 4; return b },
			}[min(kind, 3)])
		}
		e = Must(storage.OpenToScrub(core.Options{FS: fs, Dir: e.Dir}))
		damage := Scrubbed(t, e)
		if err := errors.Join(e.Integrity.CutOutDamage(t.Context(), damage), e.Close()); len(damage) != len(hit) || err != nil {
			t.Fatalf("seed %d: of %d: %v: %v", seed, len(hit), damage, err)
		}
		e = OpenTest(t, fs, func(o *core.Options) { o.Still = true })
		lost := Must(e.Lost())
		want := slices.DeleteFunc(slices.Clone(before), func(r ReadRow) bool {
			return slices.ContainsFunc(lost, func(s lostspan.Span) bool { return s.Meets(new(Partition(TestTable, r.Key))) })
		})
		if got := ReadAll(t, e, spec); !slices.Equal(got, want) || len(Scrubbed(t, e)) > 0 || kind >= 3 && len(got) < len(before)/2 {
			t.Fatalf("seed %d: %d of %d rows, want %d; lost %v; %v", seed, len(got), len(before), len(want), lost, Scrubbed(t, e))
		}
		Check(t, e.Close())
	}
}

func TestVotesAreNotCutOut(t *testing.T) {
	fs := disk.Crashable()
	e := Layered(t, fs)
	defer func() { Check(t, e.Close()) }()
	files := slices.DeleteFunc(Must(e.SSTables()), func(f pebble.SSTableInfo) bool { return keys.TableOf(f.Smallest.UserKey) != 0 })
	Spoil(t, fs, e.PathOf(&files[0]), func(b []byte) []byte { b[3] ^= 1; return b })
	if damage := Scrubbed(t, e); !errors.Is(e.Integrity.CutOutDamage(t.Context(), damage), storeapi.ErrCorrupt) || len(damage[0].Spans) > 0 {
		t.Error(damage)
	}
}
