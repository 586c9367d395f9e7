package damage

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const dataDir, coldDir = "/data", "/cold"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// afterKill returns what a killed process leaves. The sync keeps deleted files from coming back.
func afterKill(fs *disk.MemFS) *disk.MemFS {
	must(0, disk.SyncDir(fs, dataDir+"/store"))
	return must(disk.Cut{Keep: 100}.Clone(fs))
}

// outcome is the result of a start, and of reading all acknowledged rows. Wrong rows fail the test at once.
type outcome struct{ start, read error }

// subject is a stopped or killed node or store.
type subject struct {
	sound, older *disk.MemFS
	dirs         []string
	// sample limits the test to one file of each kind, and to one place in that file.
	sample bool
	run    func(*testing.T, disk.FS) outcome
}

var (
	// mayRefuse are the kinds whose damage may prevent a start. All others must cost no row.
	mayRefuse = []Kind{SSTable, Blob, WAL, Manifest, TablespaceRecord, TablespaceLabel}
	dataFiles = []Kind{SSTable, Blob}
)

// contents returns all files but the locks.
func (s *subject) contents(fs disk.FS) map[File]string {
	all := map[File]string{}
	for _, dir := range s.dirs {
		for _, f := range must(List(fs, dir)) {
			if f.Kind != Lock {
				all[f] = string(must(Read(fs, f.Path)))
			}
		}
	}
	return all
}

// damageEachFile tries every damage on every file, and requires the given kinds among them.
func (s *subject) damageEachFile(t *testing.T, want ...Kind) {
	if got := s.run(t, afterKill(s.sound)); got != (outcome{}) {
		t.Fatalf("without damage: %v, %v", got.start, got.read)
	}
	seen, rng := map[Kind]bool{}, rand.New(rand.NewPCG(1, 1))
	for _, dir := range s.dirs {
		for _, f := range slices.Backward(must(List(s.sound, dir))) {
			if s.sample && seen[f.Kind] {
				continue
			}
			seen[f.Kind] = true
			s.try(t, f, "older", func(fs disk.FS) (bool, error) { return PutBack(fs, s.older, dir, f) })
			for _, op := range Ops {
				places := []float64{rng.Float64()}
				if !s.sample && (op == Flip || op == Truncate) {
					places = append(places, 0, 1)
					for range testscale.Count(0, 0, 100) {
						places = append(places, rng.Float64())
					}
				}
				for _, at := range places {
					s.try(t, f, fmt.Sprintf("%s@%.3f", op, at), func(fs disk.FS) (bool, error) { return op.Apply(fs, f.Path, at) })
				}
			}
		}
	}
	for _, kind := range want {
		if !seen[kind] {
			t.Errorf("the directory has no file of the kind %s", kind)
		}
	}
}

func (s *subject) try(t *testing.T, f File, how string, damage func(disk.FS) (bool, error)) {
	fs := afterKill(s.sound)
	if !must(damage(fs)) {
		return
	}
	t.Run(fmt.Sprintf("%s/%s/%s", f.Kind, path.Base(f.Path), how), func(t *testing.T) {
		before := s.contents(fs)
		got := s.run(t, fs)
		after, err := s.contents(fs), errors.Join(got.start, got.read)
		for kept, content := range before {
			if kept.Kind == SnapshotFile && after[kept] != content {
				t.Errorf("%s was changed or deleted", kept.Path)
			}
		}
		switch {
		case err == nil:
		case slices.Contains(dataFiles, f.Kind): // the store may have opened, so only its rows show that it kept the rest
			must(0, write(fs, f.Path, must(Read(s.sound, f.Path))))
			if again := s.run(t, fs); again != (outcome{}) {
				t.Errorf("after %v, and with the sound file back: %v, %v", err, again.start, again.read)
			}
		case !maps.Equal(before, after):
			t.Errorf("the directory has changed, although the start failed: %v", err)
		case f.Kind == Format && errors.Is(err, storefile.ErrTooNew): // a flipped digit
		case !slices.Contains(mayRefuse, f.Kind):
			t.Errorf("the file can be made again, yet: %v", err)
		case (f.Kind == TablespaceRecord || f.Kind == TablespaceLabel) &&
			(strings.HasPrefix(how, string(Flip)) || strings.HasPrefix(how, string(Delete))):
			// A tablespace with another id, or without one, may also be a wrongly mounted disk.
		case !errors.Is(err, storeapi.ErrCorrupt) || !strings.Contains(err.Error(), f.Path):
			t.Errorf("want ErrCorrupt with the file's name, got %v", err)
		}
	})
}

func TestAnUnknownFileIsAnError(t *testing.T) {
	fs := disk.Memory()
	must(0, write(fs, "/novel", nil))
	if files, err := List(fs, "/"); err == nil {
		t.Errorf("got %v", files)
	}
}
