package sorter

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// memoryFile takes so many bytes, and a part of the write that exceeds them.
type memoryFile struct {
	data []byte
	room int
	open *int
}

func (f *memoryFile) Write(b []byte) (int, error) {
	n := min(len(b), f.room-len(f.data))
	if f.data = append(f.data, b[:n]...); n < len(b) {
		return n, errors.New("no space left")
	}
	return n, nil
}

func (f *memoryFile) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(f.data).ReadAt(b, at)
}
func (f *memoryFile) Close() error { *f.open--; return nil }

func setSizes(t *testing.T, run, block int) {
	oldRun, oldBlock := RunBytes, blockBytes
	RunBytes, blockBytes = run, block
	t.Cleanup(func() { RunBytes, blockBytes = oldRun, oldBlock })
}

func TestEachDrainIsAStableSortOfWhatWasAdded(t *testing.T) {
	type record struct {
		key  uint64
		text string
	}
	setSizes(t, 2048, 64)
	merged := 0
	for seed := range uint64(300) {
		random, open := rand.New(rand.NewPCG(seed, 0)), 0
		pool := &budget.Pool{Request: 1 << (12 + random.IntN(10)), Total: 1 << 30}
		account := pool.Open()
		s := New(account, func() (File, error) {
			if random.IntN(10) == 0 {
				return nil, errors.New("no temporary directory")
			}
			open++
			return &memoryFile{room: random.IntN(100_000), open: &open}, nil
		})
		var added []record
		drain := func() {
			merged = max(merged, len(s.runs))
			slices.SortStableFunc(added, func(a, b record) int { return cmp.Compare(a.key, b.key) })
			err := s.Drain(func(got []byte) error {
				if len(added) == 0 || string(got) != added[0].text {
					return fmt.Errorf("got %q, want the first of %d records", got, len(added))
				}
				added = added[1:]
				return nil
			})
			if err != nil || len(added) > 0 || open != 0 {
				t.Fatalf("seed %d: %v; %d records are missing, and %d files are open", seed, err, len(added), open)
			}
		}
		keys := uint64(1) << random.IntN(64)
		for i := range random.IntN(3000) {
			r := record{random.Uint64N(keys), fmt.Sprintf("%*d", random.IntN(1<<random.IntN(9)), i)}
			if random.IntN(20) == 0 {
				r.text = ""
			}
			if added = append(added, r); s.Add(r.key, []byte(r.text)) {
				drain()
			}
		}
		drain()
		if s.Close(); account.Held() != 0 {
			t.Fatalf("seed %d: %d bytes are still charged", seed, account.Held())
		}
	}
	if merged < 5 {
		t.Errorf("no merge had more than %d runs", merged)
	}
}

func TestMemoryIsBoundedForRecordsOfAnySize(t *testing.T) {
	setSizes(t, 64<<10, 256)
	for _, size := range []int{1, 100, 10_000, 60_000} {
		open, account := 0, (&budget.Pool{Request: 1 << 30, Total: 1 << 30}).Open()
		s := New(account, func() (File, error) { return &memoryFile{room: 1 << 30, open: &open}, nil })
		added := size
		for record := make([]byte, size); !s.Add(rand.Uint64(), record); {
			added += size
		}
		if held := account.Held(); held > 4*int64(RunBytes) || added < RunBytes {
			t.Errorf("records of %d bytes: %d bytes of memory for %d bytes", size, held, added)
		}
		s.Close()
	}
}

func TestADamagedFileIsAnError(t *testing.T) {
	setSizes(t, 1024, 64)
	for name, damage := range map[string]func(*memoryFile){
		"a flipped bit": func(f *memoryFile) { f.data[len(f.data)/2] ^= 1 },
		"a lost end":    func(f *memoryFile) { f.data = f.data[:len(f.data)-1] },
	} {
		file := &memoryFile{room: 1 << 20, open: new(int)}
		s := New(nil, func() (File, error) { return file, nil })
		for i := range uint64(100) {
			s.Add(i, []byte("a record"))
		}
		damage(file)
		if err := s.Drain(func([]byte) error { return nil }); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRecordsAreSortedByTheBytesOfTheirKeys(t *testing.T) {
	setSizes(t, 16<<10, 64)
	for seed := range uint64(100) {
		random, open := rand.New(rand.NewPCG(seed, 0)), 0
		s := New(nil, func() (File, error) { return &memoryFile{room: 1 << 30, open: &open}, nil })
		s.KeyOf = func(record []byte) []byte { return record[1:] }
		prefix := make([]byte, random.IntN(longPrefix+16))
		var want, got []string
		for range random.IntN(1000) {
			key := slices.Clone(prefix)
			for range random.IntN(20) {
				key = append(key, byte(random.IntN(2))) // A short key must not pass for one that ends with zeros.
			}
			if want = append(want, string(key)); s.Add(0, slices.Insert(key, 0, byte(random.Int()))) {
				t.Fatalf("seed %d: the sorter is full", seed)
			}
		}
		err := s.Drain(func(record []byte) error {
			got = append(got, string(record[1:]))
			return nil
		})
		if slices.Sort(want); err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: %d of %d records, or not in order: %v", seed, len(got), len(want), err)
		}
	}
}
