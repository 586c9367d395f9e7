package sstable

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"
)

// What reading one small damaged SSTable may take.
const (
	fuzzBytes = 96 << 20
	fuzzTime  = 20 * time.Second
)

var fuzzParts = []string{"Data.db", "Statistics.db", "CompressionInfo.db", "Digest.crc32"}

// sample is a real SSTable in memory.
type sample struct {
	prefix  string // of its files' names
	parts   map[string][]byte
	plain   []byte // its data, not compressed
	content string // see contentOf
}

// contentOf reads a whole SSTable and returns a hash of what it holds.
func contentOf(path string) (string, error) {
	f, err := Open(path, asInHeader)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	for {
		p, err := f.NextPartition()
		if p == nil || err != nil {
			return string(sum.Sum(nil)), err
		}
		if _, err := f.KeyValues(p.Key); err != nil {
			return "", err
		}
		for item := any(p); item != nil; {
			_, _ = fmt.Fprint(sum, item)
			if item, err = f.Next(); err != nil {
				return "", err
			}
		}
	}
}

func loadSamples(f *testing.F) (all []sample) {
	paths, _ := filepath.Glob("testdata/*.snapshot/*/*-Data.db")
	random, _ := filepath.Glob("testdata/random/*/*/*-Data.db")
	for _, path := range append(paths, random...) {
		prefix := strings.TrimSuffix(path, "Data.db")
		s := sample{prefix: filepath.Base(prefix), parts: map[string][]byte{}}
		for _, part := range fuzzParts {
			if content, err := os.ReadFile(prefix + part); err == nil {
				s.parts[part] = content
			}
		}
		file, err := Open(path, asInHeader)
		if err != nil {
			f.Fatal(err)
		}
		s.plain, err = io.ReadAll(file.r.r)
		if file.Close(); err != nil {
			f.Fatal(err)
		}
		if s.content, err = contentOf(path); err != nil {
			f.Fatal(err)
		}
		all = append(all, s)
	}
	return all
}

func allocated() uint64 {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

// FuzzSSTable overwrites a piece of one file of a real SSTable, and may cut the file off there. Reading then gives an
// error that names the SSTable, or the same rows as before. With bare, the data has no checksum: damage reaches the
// row decoder, and other rows are possible.
func FuzzSSTable(f *testing.F) {
	samples := loadSamples(f)
	for i := range 64 {
		f.Add(uint8(i*5), uint8(i), uint16(i*37), []byte{0xff, byte(i), 0x7f}, i%5 == 0, i%3 == 0)
	}
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, which, part uint8, back uint16, patch []byte, cut, bare bool) {
		s := samples[int(which)%len(samples)]
		parts := maps.Clone(s.parts)
		if bare {
			parts = map[string][]byte{"Data.db": s.plain, "Statistics.db": s.parts["Statistics.db"]}
		}
		name := fuzzParts[int(part)%len(fuzzParts)]
		if len(parts[name]) == 0 {
			name = "Data.db"
		}
		damaged := slices.Clone(parts[name])
		at := len(damaged) - 1 - int(back)%len(damaged) // from the end, where Statistics.db has the header
		if n := copy(damaged[at:], patch); cut {
			damaged = damaged[:at+n]
		}
		parts[name] = damaged
		for part, content := range parts {
			path := filepath.Join(dir, s.prefix+part)
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = os.Remove(path) }()
		}
		path, before := filepath.Join(dir, s.prefix+"Data.db"), allocated()
		defer time.AfterFunc(fuzzTime, func() { panic("reading " + path + " does not end") }).Stop()
		content, err := contentOf(path)
		if used := allocated() - before; used > fuzzBytes {
			t.Errorf("reading allocated %d MiB", used>>20)
		}
		unchecked := bare || name == "Statistics.db" && s.prefix[0] == 'm' // Cassandra 3 has no checksum there
		if err != nil && !strings.Contains(err.Error(), path) {
			t.Errorf("the error does not name the file: %v", err)
		} else if err == nil && content != s.content && !unchecked {
			t.Errorf("damage to %s%s gave other rows and no error", s.prefix, name)
		}
	})
}
