package schema

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

func timeColumn(typ string) ColumnDef { return ColumnDef{Name: "at", Type: typ, Kind: Clustering} }

func seriesTable(option string, more ...ColumnDef) Change {
	columns := append([]ColumnDef{pk("host", "text"), timeColumn("timestamp"), reg("v", "double")}, more...)
	return with(table(columns...), "series", option)
}

func alterSeries(option string) Change {
	return with(Change{Op: AlterTable, Keyspace: "ks", Name: "t"}, "series", option)
}

// seriesAfter applies changes through their bytes, and returns ks.t of the catalog that was read from its bytes.
func seriesAfter(t *testing.T, c *Catalog, changes ...Change) (*Catalog, *Table) {
	t.Helper()
	for _, ch := range changes {
		read, err := DecodeChange(ch.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		c = apply(t, c, *read)
	}
	read, err := DecodeCatalog(c.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	got, _ := read.Table("ks", "t")
	if made, _ := c.Table("ks", "t"); *made.Series != *got.Series {
		t.Fatalf("%+v was read back as %+v", made.Series, got.Series)
	}
	return read, got
}

func TestSeriesOption(t *testing.T) {
	c, got := seriesAfter(t, Empty(), simple("ks"), seriesTable(`{"keep":"720H","rollup":"60m","keep_rollup":"730d"}`))
	want := Series{Keep: 30 * day, Window: day, Rollup: time.Hour, KeepRollup: 730 * day, Unit: time.Millisecond, Oldest: math.MinInt64}
	if *got.Series != want || got.Options.GCGraceSeconds != SeriesGCGrace || got.CompanionName() != "t_1h" || c.version() != 10 {
		t.Errorf("got %+v, grace %d, catalog version %d", got.Series, got.Options.GCGraceSeconds, c.version())
	}
	if text := got.Create(false); !strings.Contains(text, "series = {'keep': '30d', 'keep_rollup': '730d', 'rollup': '1h', 'window': '1d'}") {
		t.Error(text)
	}
	_, got = seriesAfter(t, c, alterSeries(`{"keep":"1h"}`), alterSeries(`{"keep_rollup":"none"}`))
	if want.Keep, want.KeepRollup = time.Hour, 0; *got.Series != want {
		t.Errorf("after ALTER: %+v", got.Series)
	}
	if _, got = seriesAfter(t, Empty(), simple("ks"), seriesTable(`{"keep":"6h"}`)); got.Series.Window != time.Hour {
		t.Errorf("window %v of a table that keeps 6h", got.Series.Window)
	}
}

func TestSeriesRefusals(t *testing.T) {
	add := func(d ColumnDef) Change {
		return Change{Op: AlterTable, Keyspace: "ks", Name: "t", Columns: []ColumnDef{d}}
	}
	index := func(column string) Change {
		return Change{Op: CreateIndex, Keyspace: "ks", Name: "t", Index: IndexDef{Column: column}}
	}
	plain, log := seriesTable("{}"), with(table(reg("body", "text")), "series", "{}")
	for want, changes := range map[string][]Change{
		"sub-options [kep]":                {seriesTable(`{"kep":"1d"}`)},
		"Invalid value '1.5d'":             {seriesTable(`{"keep":"1.5d"}`)},
		"Invalid value '0d'":               {seriesTable(`{"keep":"0d"}`)},
		"up to 36600d":                     {seriesTable(`{"keep":"9999999999999d"}`)},
		"at least 1m":                      {seriesTable(`{"window":"5s"}`)},
		"multiple of 'rollup'":             {seriesTable(`{"rollup":"7m"}`)},
		"requires 'rollup' and 'keep'":     {seriesTable(`{"keep_rollup":"7d"}`)},
		"longer than 'keep'":               {seriesTable(`{"keep":"7d","rollup":"1h","keep_rollup":"7d"}`)},
		"only to a bigint":                 {seriesTable(`{"unit":"ns"}`)},
		"requires its 'unit'":              {with(table(pk("k", "int"), timeColumn("bigint")), "series", "{}")},
		"not text":                         {with(table(pk("k", "int"), timeColumn("text")), "series", "{}")},
		"declare no PRIMARY KEY":           {with(table(pk("k", "int")), "series", "{}")},
		"Counters are not":                 {with(table(pk("k", "int"), timeColumn("timeuuid"), reg("n", "counter")), "series", "{}")},
		"frozen<list<int>>":                {plain, add(reg("l", "list<int>"))},
		"default_time_to_live":             {plain, with(alterSeries(""), "default_time_to_live", "5")},
		"option memory is not":             {with(plain, "series", "{}", "memory", "true")},
		"'window' can be set only":         {plain, alterSeries(`{"window":"1h"}`)},
		"cannot become a series table":     {table(pk("k", "int"), timeColumn("timestamp")), alterSeries("{}")},
		"while 'keep_rollup' is set":       {seriesTable(`{"keep":"7d","rollup":"1h","keep_rollup":"9d"}`), alterSeries(`{"rollup":"2h"}`)},
		"Cannot index column v":            {plain, index("v")},
		"not supported on series":          {plain, {Op: CreateView, Keyspace: "ks", Name: "v", More: More{Base: "t"}}},
		"hidden column named arrival":      {with(table(reg("arrival", "text")), "series", "{}")},
		"Rollups are not supported on log": {log, alterSeries(`{"rollup":"1h"}`)},
		"cannot be declared or altered":    {log, {Op: AlterTable, Keyspace: "ks", Name: "t", Renamed: [][2]string{{"arrival", "at"}}}},
		"not hidden":                       {log, {Op: AlterTable, Keyspace: "ks", Name: "t", Dropped: []string{"body"}}},
	} {
		last := len(changes) - 1
		c := apply(t, apply(t, Empty(), simple("ks")), changes[:last]...)
		if _, _, err := c.Apply(&changes[last], c.Epoch+1); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestLogTableHidesItsKey(t *testing.T) {
	_, got := seriesAfter(t, Empty(), simple("ks"), with(table(reg("level", "text"), reg("body", "text")), "series", "{}"))
	if !got.IsLog() || names(got.Star()) != "level, body" || names(got.Clustering) != "arrival, log_sequence" {
		t.Errorf("log %t, * is %s", got.IsLog(), names(got.Star()))
	}
	if text := got.Create(false); !strings.HasPrefix(text, "CREATE TABLE ks.t (\n    level text,\n    body text\n) WITH additional") {
		t.Error(text)
	}
}

func TestExpiry(t *testing.T) {
	c, first := seriesAfter(t, Empty(), simple("ks"), seriesTable(`{"keep":"7d"}`))
	c, got := seriesAfter(t, c, *first.Expire(100), *first.Expire(99))
	if got.Series.Oldest != 100 || got.Series.Cutoff() != 100*86400_000 || got.Epoch <= first.Epoch {
		t.Errorf("after two expiries: %+v", got.Series)
	}
	c, got = seriesAfter(t, c, alterSeries(`{"keep":"30d"}`), *first.Expire(200))
	if got.Series.Oldest != 100 {
		t.Errorf("an expiry overtook ALTER TABLE: %+v", got.Series)
	}
	now := got.Series.TimeOf(got.Series.WindowStart(110))
	for tick, want := range map[int64]string{
		got.Series.Cutoff(): "", got.Series.Cutoff() - 1: "have expired", math.MinInt64: "have expired", math.MaxInt64: "in the future",
	} {
		if err := got.CheckPoint(tick, now); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("point %d: want %q, got %v", tick, want, err)
		}
	}
	if err := got.CheckPoint(got.Series.Cutoff(), now.Add(21*day)); err == nil || !strings.Contains(err.Error(), "'keep' of 30d") {
		t.Errorf("a point that is due to expire: %v", err)
	}
	if _, got = seriesAfter(t, c, Change{Op: TruncateTable, Keyspace: "ks", Name: "t"}, *got.Expire(300)); got.Series.Oldest != math.MinInt64 {
		t.Errorf("after TRUNCATE: %+v", got.Series)
	}
}

func TestPointTime(t *testing.T) {
	for _, typ := range []string{"timestamp", "timeuuid"} {
		for _, desc := range []bool{false, true} {
			at := timeColumn(typ)
			at.Desc = desc
			_, got := seriesAfter(t, Empty(), simple("ks"), with(table(pk("k", "int"), at), "series", "{}"))
			for _, ms := range []int64{-86400_001, -1, 0, 1_700_000_000_123} {
				value := types.AppendInt64(nil, ms)
				if id, _ := types.MaxTimeuuid(ms); typ == "timeuuid" {
					value = id[:]
				}
				key, _ := got.AppendClustering(nil, [][]byte{value})
				if tick, ok := got.PointTime(key); !ok || tick != ms || got.Series.TickOf(got.Series.TimeOf(ms)) != ms {
					t.Errorf("%s, desc %t: %d reads as %d, %t", typ, desc, ms, tick, ok)
				}
			}
			key, _ := got.AppendClustering(nil, [][]byte{{}})
			if _, ok := got.PointTime(append(key, make([]byte, 20)...)); ok {
				t.Errorf("%s, desc %t: the empty value has a time", typ, desc)
			}
		}
	}
}

func rollupTable(keep string) Change {
	ch := with(table(pk("host", "text"), timeColumn("timestamp"),
		reg("at_count", "bigint"), reg("at_first", "timestamp"), reg("at_last", "timestamp")), "series", `{"keep":"`+keep+`"}`)
	ch.Name, ch.ID = "t_1h", [16]byte{1, 1}
	return ch
}

func TestKeepRollupReachesTheRollupTable(t *testing.T) {
	c, _ := seriesAfter(t, Empty(), simple("ks"), seriesTable(`{"keep":"2d","rollup":"1h","keep_rollup":"9d"}`), rollupTable("9d"))
	want := func(keep time.Duration, changes ...Change) {
		t.Helper()
		after, _ := seriesAfter(t, c, changes...)
		if r, _ := after.Table("ks", "t_1h"); r.Series.Keep != keep {
			t.Errorf("the rollup table keeps %v, want %v", r.Series.Keep, keep)
		}
	}
	alter := func(option string) Change { return *new(alterSeries(option)).WithCompanions() }
	want(90*day, alter(`{"keep_rollup":"90d"}`))
	want(3*day, alter(`{"keep_rollup":"3d"}`))
	want(9*day, alter(`{"keep_rollup":"none"}`))
	want(90*day, alter(`{"keep_rollup":"none"}`), alter(`{"keep_rollup":"90d"}`))
	want(9*day, alterSeries(`{"keep_rollup":"90d"}`)) // as earlier releases apply it
}
