// Package storetest has what the tests of the store and its parts share: engines, rows, disks and a model. Only tests
// import it, with a dot. Start reading at OpenTest.
package storetest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	TestTable   = row.StorageID(7)
	MemoryTable = row.StorageID(8)
	TestNow     = int64(1_000_000)
)

// Everything is all tokens.
var Everything = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// Fatals records calls of Options.Fatal.
type Fatals struct {
	Count atomic.Int32
	First atomic.Pointer[error]
}

func (f *Fatals) Call(err error) {
	f.Count.Add(1)
	f.First.CompareAndSwap(nil, &err)
}

// OpenTest opens an engine with the two test tables on a crashable file system; Fatal fails the test.
func OpenTest(tb testing.TB, fs disk.FS, change ...func(*core.Options)) *storage.Engine {
	tb.Helper()
	o := core.Options{FS: fs, Dir: "data", CacheBytes: 8 << 20, Fatal: func(err error) { tb.Errorf("fatal: %v", err) }}
	o.Machine.Cores = 2 // More cores would change the memtables and the disk's reserve.
	for _, c := range change {
		c(&o)
	}
	e, err := storage.Open(o)
	if err != nil {
		tb.Fatal(err)
	}
	Check(tb, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, MemoryTable: core.InMemory}, 10))
	return e
}

func Check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// TokenOf gives keys few tokens, so that several share one.
func TokenOf(key []byte) vnodes.Token {
	h := uint64(14695981039346656037)
	for _, b := range key {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return vnodes.Token(h%16)*1e18 - 8e18
}

// Apply writes and waits.
func Apply(tb testing.TB, e *storage.Engine, ms ...row.Mutation) {
	tb.Helper()
	Check(tb, ApplyErr(e, ms...))
}

func ApplyErr(e *storage.Engine, ms ...row.Mutation) error {
	done := make(chan error, 1)
	e.Apply(ms, func(err error) { done <- err })
	return <-done
}

// Insert is a mutation that writes one row with a marker and one cell.
func Insert(id row.StorageID, key, clustering string, ts int64, value string) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: row.Marker, Timestamp: ts})
	b.Add(row.Cell{Column: 1, Timestamp: ts, Value: []byte(value)})
	return RowMutation(id, key, clustering, b.Append(nil))
}

func RowMutation(id row.StorageID, key, clustering string, fragment []byte) row.Mutation {
	return row.Mutation{Storage: id, Token: TokenOf([]byte(key)), Key: []byte(key),
		Rows: []row.Entry{{Clustering: []byte(clustering), Fragment: fragment}}}
}

func HeaderMutation(id row.StorageID, key string, h row.Header) row.Mutation {
	return row.Mutation{Storage: id, Token: TokenOf([]byte(key)), Key: []byte(key), Header: h.Append(nil)}
}

// ReadRow is one row of a page; header is that of its partition.
type ReadRow struct {
	Key, Clustering string
	Header, Row     string
}

// WithLargePages keeps random sizes from dividing a small result, because each page repeats its partition's header line.
func WithLargePages(spec storeapi.ReadSpec) storeapi.ReadSpec {
	if sizes.Current() != "" {
		spec.ByteLimit, spec.WorkLimit = cmp.Or(spec.ByteLimit, 1<<20), cmp.Or(spec.WorkLimit, 100_000)
	}
	return spec
}

// ReadAll reads pages until the end and gives header lines (clustering "") and rows.
func ReadAll(tb testing.TB, e *storage.Engine, spec storeapi.ReadSpec) (rows []ReadRow) {
	tb.Helper()
	spec = WithLargePages(spec)
	for range 100_000 {
		page, err := e.Read(context.Background(), &spec, nil)
		Check(tb, err)
		got, stop := ParsePage(tb, page)
		rows = append(rows, got...)
		if stop == nil {
			return rows
		}
		spec.After = stop
	}
	tb.Fatal("the pages don't end")
	return nil
}

func ParsePage(tb testing.TB, page []byte) (rows []ReadRow, stop *row.Position) {
	tb.Helper()
	Check(tb, row.CheckPage(page))
	var r row.PageReader
	r.Reset(page)
	for {
		event, err := r.Next()
		Check(tb, err)
		switch event {
		case row.PageEnd:
			return rows, r.Stop()
		case row.PagePartition:
			rows = append(rows, ReadRow{Key: string(r.Key), Header: string(r.HeaderBytes)})
		case row.PageRow:
			rows = append(rows, ReadRow{Key: string(r.Key), Clustering: string(r.Clustering), Row: string(r.Row)})
		}
	}
}

// Values gives key/clustering=value of the live rows.
func Values(rows []ReadRow) (out []string) {
	for _, r := range rows {
		if v := row.View(r.Row); v.LiveAt(TestNow) {
			c, _ := v.Find(1)
			out = append(out, fmt.Sprintf("%s/%s=%s", r.Key, r.Clustering, c.Value))
		}
	}
	return out
}

func Partition(id row.StorageID, key string) storeapi.ReadSpec {
	return storeapi.ReadSpec{Storage: id, Token: TokenOf([]byte(key)), Key: []byte(key), Now: TestNow}
}

func Uint32Key(n int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }

// Scrape gives the /metrics page.
func Scrape(t *testing.T, r *metrics.Registry) string {
	w := httptest.NewRecorder()
	r.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// TokenRangeOf is the range of one partition's token.
func TokenRangeOf(key string) vnodes.Range {
	token := TokenOf([]byte(key))
	return vnodes.Range{Start: token - 1, End: token}
}

// ReportRow says the figures of a row of the fault table in the line that .ci/campaign gathers: row, test, figures, verdict.
func ReportRow(t *testing.T, row int, format string, args ...any) {
	t.Helper()
	verdict := "ok"
	if t.Failed() {
		verdict = "FAILED"
	}
	t.Logf("row %d: storage/%s: %s: %s", row, t.Name(), fmt.Sprintf(format, args...), verdict)
}

// Stored counts the keys of a storage id, without asking the tables.
func Stored(t *testing.T, e *storage.Engine, id row.StorageID) (n int) {
	lower, upper := keys.TableSpan(id)
	it, err := e.DB.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	Check(t, err)
	for it.First(); it.Valid(); it.Next() {
		n++
	}
	Check(t, it.Close())
	return n
}

// Settle returns when nobody is in the engine: no write waits for its sync, and no hot key to be collapsed.
func Settle(e *storage.Engine) {
	for e.Active.Load() > 1 {
		runtime.Gosched()
	}
}

var rewrite = flag.Bool("rewrite", false, "write the goldens anew")

func Golden(t *testing.T, name, got string) {
	t.Helper()
	dir := Must(os.Getwd())
	path := filepath.Join(dir[:strings.LastIndex(dir, "vnodes")], "testdata", "storage", name)
	if *rewrite {
		Check(t, os.MkdirAll(filepath.Dir(path), 0o755))
		Check(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	Check(t, err)
	if got != string(want) {
		t.Errorf("%s is\n%s, want\n%s", name, got, want)
	}
}

// NeedsDirect skips a test of direct itself, or of a cost that it saves, under NODEDB_TEST_UNKNOWN_PEBBLE=1.
func NeedsDirect(t *testing.T) {
	t.Helper()
	if !direct.Enabled() {
		t.Skip("direct is off")
	}
}

func ValueOrNil(t *testing.T, from core.Getter, key []byte) []byte {
	t.Helper()
	value, closer, err := from.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	Check(t, err)
	defer func() { Check(t, closer.Close()) }()
	return bytes.Clone(value)
}

// WithShortManifests makes the stores of a test begin a new manifest every few flushes. The test must not be parallel.
func WithShortManifests(t *testing.T) {
	usual := core.ManifestBytes
	core.ManifestBytes = 1
	t.Cleanup(func() { core.ManifestBytes = usual })
}

// OnFirstHit runs do when a fault point is hit for the first time.
func OnFirstHit(t *testing.T, name string, do func() error) {
	var hit atomic.Bool
	t.Cleanup(Must(fault.Enable(name, func() error {
		if !hit.Swap(true) {
			if err := do(); err != nil {
				t.Error(err)
			}
		}
		return nil
	})))
}

// HeldSync is an engine whose row b of partition k is visible and not synced; what the log's sync answers comes from verdict.
func HeldSync(t *testing.T) (e *storage.Engine, verdict chan<- error) {
	t.Helper()
	e = OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Fatal = func(error) {} })
	Apply(t, e, Insert(TestTable, "k", "a", 1, "v"), Insert(TestTable, "other", "a", 1, "v"))
	held := make(chan error, 16)
	disable, err := fault.Enable("storage/wal-sync", func() error { return <-held })
	Check(t, err)
	t.Cleanup(func() {
		disable()
		close(held)
		if err := e.Close(); err != nil && !errors.Is(err, core.ErrFailStop) {
			t.Error(err)
		}
	})
	e.Apply([]row.Mutation{Insert(TestTable, "k", "b", 1, "v")}, func(error) {})
	return e, held
}

// Brief bounds a read that must not be answered.
func Brief(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}
