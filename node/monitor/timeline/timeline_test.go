package timeline

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden in testdata/timeline: only for a new version of the format")

const noon = 1_800_000_000 // a multiple of every tier's step

func count(key string, n int64) Counts[string] { return CountsOf(map[string]int64{key: n}) }

// steady returns the history of a node that served 10 reads a second, each of the same latency.
func steady(from, to int64, latency time.Duration) *Store {
	var s Store
	for t := from; t < to; t += SampleSeconds {
		s.Add(Point{
			Start: t, Requests: count("read", 20), Reads: count("k.t", 20), Data: 100, CPUMicros: 1e6,
			Latency: CountsOf(map[int64]int64{int64(latency): 20}),
		})
	}
	return &s
}

// merged merges stores; nil is a node that does not answer.
func merged(q Query, stores ...*Store) History {
	m := NewMerger(q, len(stores))
	for i, s := range stores {
		var x *Excerpt
		if s != nil {
			x = new(s.Excerpt(q))
		}
		m.Add(HistoryNode{Address: fmt.Sprint(i)}, x)
	}
	return m.History("")
}

func text(values []*float64) string {
	var words []string
	for _, v := range values {
		if words = append(words, "-"); v != nil {
			words[len(words)-1] = fmt.Sprint(*v)
		}
	}
	return strings.Join(words, " ")
}

func TestEveryRangeOfTheLastDayHasTheSameRates(t *testing.T) {
	const end = noon + 2*KeptSeconds + 86
	s := steady(noon, end, time.Millisecond)
	if n := len(s.Tiers[0]) + len(s.Tiers[1]) + len(s.Tiers[2]); n > 1120 {
		t.Errorf("two days take %d points", n)
	}
	for _, now := range []int64{end, end + 1} { // before and after the newest sample is due
		for _, last := range []int64{10, 300, 900, 901, 3600, 3 * 3600, 6 * 3600, KeptSeconds} {
			for _, ago := range []int64{0, 7, 800, 10_000} {
				q := Plan(now, now-ago-last, now-ago)
				h := merged(q, s, s)
				if len(h.Times) == 0 || len(h.Times) > maxSteps+2 || slices.Contains(h.Partial, true) {
					t.Fatalf("%+v: %d steps, partial %v", q, len(h.Times), h.Partial)
				}
				for name, want := range map[string]string{"requests": "20", "cpu_cores": "1", "data_bytes": "200"} {
					if got := slices.Compact(strings.Fields(text(h.Series[name]))); !slices.Equal(got, []string{want}) {
						t.Fatalf("%+v: %s is %v, want %s", q, name, got, want)
					}
				}
			}
		}
	}
	if q := Plan(end, end-300, end); q.Step != SampleSeconds {
		t.Errorf("the last five minutes have steps of %d s", q.Step)
	}
	for _, to := range []int64{noon, end + 9999, -62e9} {
		if h := merged(Plan(end, to-60, to), s); len(h.Times) > 1 {
			t.Errorf("a range outside the last day has %d steps", len(h.Times))
		}
	}
}

func TestPercentilesComeFromTheMergedHistogram(t *testing.T) {
	fast, slow := steady(noon, noon+2, time.Millisecond), steady(noon, noon+2, time.Second)
	h := merged(Query{From: noon, To: noon + 2, Step: 2}, fast, fast, slow)
	for name, want := range map[string]float64{"p50_seconds": 0.001, "p99_seconds": 1} { // the mean of both is 0.334
		if got := *h.Series[name][0]; math.Abs(got/want-1) > 0.13 {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	var d metrics.Distribution
	d.Counts[40], d.Counts[90] = 90, 10
	p := Point{Latency: LatencyOf(&d)}
	if got := p.values("", 1)["p99_seconds"]; got != d.Quantile(0.99).Seconds() {
		t.Errorf("p99 is %v in the history and %v in the metrics", got, d.Quantile(0.99))
	}
}

func TestPartialSumsAreMarked(t *testing.T) {
	q := Query{From: noon, To: noon + 8, Step: 2}
	whole, late := steady(noon, noon+8, 1), steady(noon+4, noon+8, 1)
	interrupted := steady(noon, noon+2, 1)
	interrupted.Add(Point{Start: noon + 6, Errors: count("timeout", 2)})
	witness := steady(noon, noon+8, 1)
	witness.Note(Event{Time: time.Unix(noon+4, 0), Kind: NodeLeft, Subject: "gone", Epoch: 3})
	for name, c := range map[string]struct {
		other *Store
		want  string
	}{
		"no answer":    {nil, "10 10 10 10 [true true true true] "},
		"joined later": {late, "10 10 20 20 [false false false false] "},
		"was down":     {interrupted, "20 10 10 10 [false true true false] 0 0 0 1"},
		"a third left": {witness, "20 20 20 20 [true true false false] "},
	} {
		h := merged(q, whole, c.other)
		if got := fmt.Sprint(text(h.Series["requests"]), " ", h.Partial, " ", text(h.Series["errors.timeout"])); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if got := text(merged(q, whole, interrupted).Nodes[1].Series["requests"]); got != "10 - - 0" {
		t.Errorf("the node's own series is %q", got)
	}
}

func TestOnlyTheBusiestTablesAreKept(t *testing.T) {
	reads := map[string]int64{}
	for i := range int64(2 * MaxTables) {
		reads[fmt.Sprint("k.t", i)] = 2 * i
	}
	var s Store
	s.Add(Point{Start: noon, Reads: CountsOf(reads)}.since(Point{}))
	s.Add(Point{Start: noon + 2, Reads: count("k.t1", 6)}.since(Point{Reads: count("k.t1", 2)})) // tables count from the last reading
	for table, want := range map[string]string{"k.t100": "100 0 [true false]", "k.t1": "0 3 [true false]"} {
		h := merged(Query{From: noon, To: noon + 4, Step: 2, Table: table}, &s)
		if got := fmt.Sprint(text(h.Series["reads"]), " ", h.Partial); got != want {
			t.Errorf("%s: got %q, want %q", table, got, want)
		}
	}
	if n := len(s.Tiers[2][0].Reads); n != MaxTables {
		t.Errorf("a point has %d tables", n)
	}
}

func TestAClockThatJumpsErasesNothingOlder(t *testing.T) {
	s := steady(noon, noon+4, 1)
	s.Add(Point{Start: noon + 9*KeptSeconds})
	s.Add(Point{Start: noon + 4, Requests: count("read", 2)})
	if got := text(merged(Query{From: noon, To: noon + 6, Step: 2}, s).Series["requests"]); got != "10 10 1" || len(s.Tiers[0]) != 3 {
		t.Errorf("got %q of %d points", got, len(s.Tiers[0]))
	}
}

func TestEventsAreListedOnceAndBounded(t *testing.T) {
	var a, b Store
	for i, s := range []*Store{&a, &b} {
		at := func(second int) time.Time { return time.Unix(int64(noon+second+i), 0) }
		s.Note(Event{Time: at(0), Kind: NodeDown, Subject: "c"})
		s.Note(Event{Time: at(3), Kind: NodeUp, Subject: "c"})
		s.Note(Event{Time: at(6), Kind: NodeDown, Subject: "c"})
		s.Note(Event{Time: at(9 + 100*i), Kind: SchemaChange, Subject: "k.t", Epoch: 7})
	}
	a.Note(Event{Time: time.Unix(noon+20, 0), Kind: SchemaChange, Subject: "k.u", Epoch: 8})
	var got []string
	for _, e := range merged(Query{From: noon, To: noon + 200, Step: 2, Table: "k.t"}, &a, &b).Events {
		got = append(got, fmt.Sprint(e.Time.Unix()-noon, " ", e.Kind, " ", e.SeenBy))
	}
	if want := []string{"0 down 2", "3 up 2", "6 down 2", "9 schema 2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for range 3 * MaxEvents {
		a.Note(Event{Kind: SchemaChange})
	}
	if len(a.Events) != MaxEvents+3 || a.Events[0].Kind != NodeDown {
		t.Errorf("%d events are kept, the first is %v", len(a.Events), a.Events[0])
	}
}

func TestFileFormat(t *testing.T) {
	const golden = "../../../testdata/timeline/metrics.v1"
	s := steady(noon, noon+2, time.Millisecond)
	content, err := encodeFile(s)
	if err != nil {
		t.Fatal(err)
	}
	snapshotEnd := len(content)
	e := entry{
		Sample: &Point{
			Start: noon + 2, Errors: count("timeout", 1), Writes: count("k.t", 2), Truncated: true,
			Memory: 3, CommitLog: 4, Debt: 5,
		},
		Events: []Event{{Time: time.Unix(noon, 0), Kind: SchemaChange, Subject: "k.t", Detail: "table created", Epoch: 6}},
	}
	if content, err = appendRecord(content, e); err == nil && *rewrite {
		err = os.WriteFile(golden, content, 0o644)
	}
	stored, readErr := os.ReadFile(golden)
	if err = errors.Join(err, readErr); err != nil || !bytes.Equal(stored, content) {
		t.Fatalf("the format has changed: %v", err)
	}
	s.Add(*e.Sample)
	s.Note(e.Events[0])
	if got, err := decodeFile(stored); err != nil || !reflect.DeepEqual(&got, s) {
		t.Errorf("got %+v, %v; want %+v", got, err, s)
	}
	for i := range content {
		flipped := slices.Clone(content)
		flipped[i] ^= 0x10
		wantPoints := min(1, i/snapshotEnd)
		for _, damaged := range [][]byte{flipped, content[:i]} {
			got, err := decodeFile(damaged)
			if err == nil && len(damaged) != snapshotEnd || len(got.Tiers[0]) != wantPoints {
				t.Fatalf("damage at byte %d gives %d points and %v", i, len(got.Tiers[0]), err)
			}
		}
	}
}

func TestRecorderKeepsItsHistoryInAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		var full atomic.Bool
		begun := time.Now()
		o := Options{
			FS: vfs.NewMem(), Dir: "/data/history", Logger: slog.New(slog.NewTextHandler(&log, nil)), Now: time.Now,
			Read: func() Point { return Point{Requests: count("read", int64(time.Since(begun)/time.Second))} },
			Room: func() error { return map[bool]error{true: errors.New("disk full")}[full.Load()] },
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		r := Open(o)
		go r.Run(ctx)
		pass := func(d time.Duration) { time.Sleep(d); synctest.Wait() } // virtual time
		// The recorder is not stopped first: this is what a process finds after kill -9.
		checkFile := func(when string) {
			if got := Open(o).store; !reflect.DeepEqual(got.Tiers, r.store.Tiers) || len(got.Events) != 2 {
				t.Errorf("%s: the file has %d of %d samples, and the events %v", when, len(got.Tiers[0]), len(r.store.Tiers[0]), got.Events)
			}
		}
		pass(4 * time.Second)
		for _, kind := range []string{NodeUp, NodeDown, NodeUp, NodeUp} {
			r.Note(Event{Kind: kind, Subject: "b"})
		}
		pass(2 * time.Second)
		checkFile("at first")
		if got := text(merged(Query{From: begun.Unix(), To: begun.Unix() + 6, Step: 2}, &r.store).Series["requests"]); got != "1 1 1" {
			t.Errorf("the rates are %q", got)
		}
		full.Store(true)
		pass(5 * time.Minute)
		full.Store(false)
		pass(time.Minute)
		checkFile("after a full disk")
		pass(2 * time.Hour)
		checkFile("after new snapshots")
		if n := strings.Count(log.String(), "\n"); n != 1 || !strings.Contains(log.String(), "disk full") {
			t.Errorf("the log has %s", &log)
		}

		f, err := o.FS.Create(r.path(), Folder)
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		if Open(o).store.Since != 0 || !strings.Contains(log.String(), "history is discarded") {
			t.Errorf("after damage the log has %s", &log)
		}
	})
}
