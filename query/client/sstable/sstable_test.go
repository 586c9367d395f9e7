package sstable

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

// testdata/snapshot is of Cassandra 5.0.6: nodetool snapshot after data1.cql, data2.cql and data3.cql, with a nodetool flush behind each. node/harness/e2e/imports.TestImportFolder
// compares it with what the same statements make of a cluster.
func snapshotFiles(t *testing.T) (all []string) {
	t.Helper()
	err := filepath.WalkDir("testdata/snapshot", func(path string, _ fs.DirEntry, err error) error {
		if _, ok := Named(path); ok {
			all = append(all, path)
		}
		return err
	})
	if err != nil || len(all) == 0 {
		t.Fatal(len(all), err)
	}
	return all
}

func readAll(path string) (partitions, rows int, err error) {
	f, err := Open(path, asInHeader)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	for {
		p, err := f.NextPartition()
		if p == nil || err != nil {
			return partitions, rows, err
		}
		if _, err := f.KeyValues(p.Key); err != nil {
			return partitions, rows, err
		}
		for partitions++; ; rows++ {
			what, err := f.Next()
			if err != nil {
				return partitions, rows, err
			}
			if what == nil {
				break
			}
		}
	}
}

func TestRead(t *testing.T) {
	for _, path := range snapshotFiles(t) {
		if partitions, rows, err := readAll(path); err != nil || partitions == 0 || rows == 0 {
			t.Errorf("%s: %d partitions, %d rows, %v", path, partitions, rows, err)
		}
	}
}

// Damage is an error or another value, never a panic or an endless loop; in compressed data it is always an error.
func TestDamage(t *testing.T) {
	random := rand.New(rand.NewPCG(29, 2))
	for _, path := range snapshotFiles(t) {
		parts, err := filepath.Glob(strings.TrimSuffix(path, "Data.db") + "*.db")
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			raw, err := os.ReadFile(part)
			if err != nil {
				t.Fatal(err)
			}
			for range 30 {
				dir := t.TempDir()
				for _, other := range parts {
					content, err := os.ReadFile(other)
					if other == part {
						content = append([]byte(nil), raw...)
						content[random.IntN(len(content))] ^= 1 << random.IntN(8)
						if random.IntN(3) == 0 {
							content = content[:random.IntN(len(content))]
						}
					}
					if err = errors.Join(err, os.WriteFile(filepath.Join(dir, filepath.Base(other)), content, 0o600)); err != nil {
						t.Fatal(err)
					}
				}
				_, _, err = readAll(filepath.Join(dir, filepath.Base(path)))
				if err == nil && part == path && len(parts) == 3 {
					t.Errorf("%s: nobody noticed the damage", path)
				}
			}
		}
	}
}

// What isn't read yet says so, and what to do.
func TestFormats(t *testing.T) {
	for _, name := range []string{"la-1-big-Data.db", "pa-7-big-Data.db"} {
		if _, err := Open(name, asInHeader); !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), name[:2]) || !strings.Contains(err.Error(), "import from the running cluster") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func asInHeader(c Column) *types.Type { return c.Type }
