package load

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
)

const bulkRows = 6000

func newNodedb(t *testing.T) *server {
	s := newServer(t, "id partition_key int", "n regular int", "note regular text")
	s.isNodedb = true
	return s
}

// bulkFile returns the options for a file of several runs. Its keys are drawn from so many, or are all different for 0.
func bulkFile(t *testing.T, s *server, keys int) Options {
	run, chunk := sorter.RunBytes, chunkBytes
	t.Cleanup(func() { sorter.RunBytes, chunkBytes = run, chunk })
	if sizes.Current() == "" {
		sorter.RunBytes, chunkBytes = 128<<10, 4<<10
	}
	random, lines := rand.New(rand.NewPCG(1, 2)), []string{"id,n,note"}
	for n := 1; n <= bulkRows; n++ {
		id := n
		if keys > 0 {
			id = random.IntN(keys)
		}
		lines = append(lines, fmt.Sprintf("%d,%d,%s", id, n, []string{"", `""`, "NULL", strings.Repeat("x", 150)}[random.IntN(4)]))
	}
	o := options(t, s, "")
	o.Input, o.File = nil, filepath.Join(t.TempDir(), "in.csv")
	if err := os.WriteFile(o.File, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestBulkLoadEqualsSingleWrites(t *testing.T) {
	single := newNodedb(t)
	o := bulkFile(t, single, bulkRows/3)
	o.BatchRows = 1
	want := mustLoad(t, o, bulkRows, 0)
	for name, spool := range map[string]formats.Spool{
		"with a temporary file": nil,
		"without one":           func() (formats.SpoolFile, error) { return nil, os.ErrPermission },
	} {
		s := newNodedb(t)
		o := bulkFile(t, s, bulkRows/3)
		o.Spool = spool
		if got := mustLoad(t, o, bulkRows, 0); got.Overwritten != want.Overwritten || !maps.Equal(s.dump(), single.dump()) {
			t.Errorf("%s: the tables differ; %d rows were overwritten, want %d", name, got.Overwritten, want.Overwritten)
		}
	}
}

// Some rows are larger than a chunk, a batch, the queue and a run. Each key's last line wins, whatever its size.
func TestBulkLoadOfLargeRowsEqualsSingleWrites(t *testing.T) {
	lines := []string{"id,n,note"}
	for n, size := range []int{1, chunkBytes, 1, bulkBatchBytes, bulkBatchBytes + 1, 1, queuedBytes + 1, 1, 1, 1} {
		lines = append(lines, fmt.Sprintf("%d,%d,%s", n%7, n, strings.Repeat("x", size)))
	}
	load := func(batchRows int) *server {
		s := newNodedb(t)
		o := bulkFile(t, s, 0)
		if err := os.WriteFile(o.File, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		o.BatchRows = batchRows
		mustLoad(t, o, 10, 0)
		return s
	}
	if single := load(1).dump(); len(single) != 7 || !maps.Equal(load(0).dump(), single) {
		t.Error("the tables differ, or lack rows")
	}
}

func TestBulkLoadArrivesInTheOrderOfTokens(t *testing.T) {
	s := newNodedb(t)
	var tokens []vnodes.Token
	s.mu.fault = func(request int, rows []map[string][]byte) *wire.Error {
		for i := 0; i < len(rows) && request > 1; i++ { // The first chunk goes ahead.
			tokens = append(tokens, vnodes.PartitionToken(rows[i]["id"]))
		}
		return nil
	}
	o := bulkFile(t, s, 0)
	sorter.RunBytes = 512 << 10 // Its merge has room for eight runs.
	if sum := mustLoad(t, o, bulkRows, 0); !slices.IsSorted(tokens) || len(tokens) < bulkRows-100 || sum.Requests > 25 {
		t.Errorf("%d requests had %d rows; sorted: %v", sum.Requests, len(tokens), slices.IsSorted(tokens))
	}
}

func TestRefusedRowsOfABatchNameTheirLines(t *testing.T) {
	s := newNodedb(t)
	poisoned := map[string]bool{"\x00\x00\x00\x07": true, "\x00\x00\x10\x00": true, "\x00\x00\x10\x01": true}
	s.mu.fault = func(_ int, rows []map[string][]byte) *wire.Error {
		if slices.ContainsFunc(rows, func(r map[string][]byte) bool { return poisoned[string(r["n"])] }) {
			return wire.Errorf(wire.CodeInvalid, "poisonous")
		}
		return nil
	}
	sum := mustLoad(t, bulkFile(t, s, 0), bulkRows-3, 3)
	text, err := os.ReadFile(sum.RejectsFile + ".errors")
	if err != nil {
		t.Fatal(err)
	}
	records, _ := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	var places []string
	for _, r := range records[1:] {
		places = append(places, r[0]+":"+r[1])
	}
	if slices.Sort(places); !slices.Equal(places, []string{"4096:4097", "4097:4098", "7:8"}) || sum.Requests > 200 {
		t.Errorf("%d requests have rejected %v", sum.Requests, places)
	}
}

// batch_size_fail_threshold may be below the size of the loader's batches.
func TestBatchesShrinkToTheServersLimit(t *testing.T) {
	s := newNodedb(t)
	s.mu.fault = func(_ int, rows []map[string][]byte) *wire.Error {
		if len(rows) > 50 {
			return wire.Errorf(wire.CodeInvalid, "Batch too large")
		}
		return nil
	}
	if sum := mustLoad(t, bulkFile(t, s, 0), bulkRows, 0); sum.Requests > bulkRows/10 {
		t.Errorf("%d requests", sum.Requests)
	}
}

func TestInterruptedBulkLoadResumes(t *testing.T) {
	for _, at := range []int{1, 2, 4} {
		s := newNodedb(t)
		ctx, cancel := context.WithCancel(t.Context())
		s.mu.fault = func(request int, _ []map[string][]byte) *wire.Error {
			if request < at {
				return nil
			}
			cancel()
			return wire.Errorf(wire.CodeOverloaded, "busy")
		}
		o := bulkFile(t, s, 0)
		sum, err := Run(ctx, o)
		cancel()
		if !errors.Is(err, ErrStopped) || sum.Rejects > 0 {
			t.Fatalf("%v: %v", sum, err)
		}
		s.mu.Lock()
		s.mu.fault, o.Resume = nil, true
		s.mu.Unlock()
		if mustLoad(t, o, bulkRows, 0); len(s.dump()) != bulkRows {
			t.Errorf("the table has %d rows after %v", len(s.dump()), sum)
		}
	}
}

// forgetfulFile loses what is written to it.
type forgetfulFile struct{}

func (forgetfulFile) Write(b []byte) (int, error)           { return len(b), nil }
func (forgetfulFile) ReadAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (forgetfulFile) Close() error                          { return nil }

func TestDamagedTemporaryFileFailsTheLoad(t *testing.T) {
	o := bulkFile(t, newNodedb(t), 0)
	o.Spool = func() (formats.SpoolFile, error) { return forgetfulFile{}, nil }
	if sum, err := Run(t.Context(), o); !errors.Is(err, sorter.ErrDamaged) || !errors.Is(err, ErrStopped) {
		t.Fatalf("%v: %v", sum, err)
	}
}

func TestReadingAheadChangesNoReport(t *testing.T) {
	lines := []string{"id,n,x"}
	for i := range 5000 {
		x := []string{"1.5", "NA", "0.12345678901234567890123", "", "oops", "1,2", `"1"`}[min(i%400, 6)]
		lines = append(lines, fmt.Sprintf("%d,%d,%s", i%4000, i, x))
	}
	text := strings.Join(append(lines, "Total,,"), "\n")
	var results []string
	for _, fromFile := range []bool{false, true} {
		s := newServer(t, "id partition_key int", "n regular int", "x regular double")
		o := options(t, s, text)
		if s.isNodedb = true; fromFile {
			o.Input, o.File = nil, filepath.Join(t.TempDir(), "in.csv")
			if err := os.WriteFile(o.File, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		sum := mustLoad(t, o, 5000-26, 26)
		reasons, err := os.ReadFile(sum.RejectsFile + ".errors")
		if err != nil || sum.Rounded != 13 || sum.Skipped != 1 {
			t.Fatal(sum, err)
		}
		results = append(results, fmt.Sprint(sum.Notes, sum.SkippedLines, string(reasons), s.dump()))
	}
	if results[0] != results[1] {
		t.Errorf("from a pipe: %.2000s\nfrom a file: %.2000s", results[0], results[1])
	}
}

func TestReadingJSONAheadChangesNoReport(t *testing.T) {
	var lines []string
	for i := range 5000 {
		x := []string{"1.5", "null", "0.12345678901234567890123", `"2.5"`, `"oops"`, "{", "1"}[min(i%400, 6)]
		lines = append(lines, fmt.Sprintf(`{"id": %d, "n": %d, "x": %s}`, i%4000, i, x))
	}
	text := strings.Join(lines, "\n")
	var results []string
	for _, fromFile := range []bool{false, true} {
		s := newServer(t, "id partition_key int", "n regular int", "x regular double")
		o := options(t, s, text)
		if s.isNodedb, o.Format = true, formats.NDJSON; fromFile {
			o.Input, o.File = nil, filepath.Join(t.TempDir(), "in.ndjson")
			if err := os.WriteFile(o.File, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		sum := mustLoad(t, o, 5000-26, 26)
		reasons, err := os.ReadFile(sum.RejectsFile + ".errors")
		if err != nil || sum.Rounded != 13 {
			t.Fatal(sum, err)
		}
		results = append(results, fmt.Sprint(sum.Notes, string(reasons), s.dump()))
	}
	if results[0] != results[1] {
		t.Errorf("from a pipe: %.2000s\nfrom a file: %.2000s", results[0], results[1])
	}
}

// One batch has more rows than MaxRejects, but a higher limit would not help.
func TestStoppedBulkLoadNamesItsCause(t *testing.T) {
	for _, refusal := range []*wire.Error{wire.Errorf(wire.CodeUnauthorized, "may not MODIFY"), wire.Errorf(wire.CodeOverloaded, "busy")} {
		s := newNodedb(t)
		s.mu.fault = func(int, []map[string][]byte) *wire.Error { return refusal }
		o := bulkFile(t, s, 0)
		o.MaxRejects, o.Attempts = 1, 1
		if _, err := Run(t.Context(), o); !errors.As(err, new(*wire.Error)) || strings.Contains(err.Error(), "rejected") {
			t.Errorf("%v: %v", refusal, err)
		}
	}
}
