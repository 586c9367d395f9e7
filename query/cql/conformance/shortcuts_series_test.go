package conformance

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// seriesWorld draws statements for a series table. Its doubles are quarters, whose sums are exact in any order.
type seriesWorld struct {
	*rand.Rand
	bigint, further bool // the time is a bigint; another clustering column follows it
}

const (
	seriesStart  = 1_635_634_800_000 // two hours before Europe's clocks went back in 2021
	seriesStride = 15_000
	seriesPoints = 1100
)

func (w *seriesWorld) one(of ...string) string { return of[w.IntN(len(of))] }

// time returns a literal for a point's time, or for one between two points.
func (w *seriesWorld) time(between bool) string {
	tick := seriesStart + seriesStride*w.Int64N(seriesPoints+20)
	if between && w.IntN(2) == 0 {
		tick += w.Int64N(seriesStride)
	} else if w.IntN(3) == 0 {
		tick -= tick % 600_000
	}
	if w.bigint {
		return fmt.Sprint(tick)
	}
	return time.UnixMilli(tick).UTC().Format("'2006-01-02 15:04:05.000+00'")
}

func (w *seriesWorld) create(desc bool) []string {
	timeType, unit, key, order, seq := "timestamp", "", "at", "at ASC", ""
	if w.bigint {
		timeType, unit = "bigint", ", 'unit': 'ms'"
	}
	if desc {
		order = "at DESC"
	}
	if w.further {
		key, order, seq = "at, seq", order+", seq ASC", "seq int, "
	}
	list := []string{fmt.Sprintf("CREATE TABLE points (k int, at %s, %srack text STATIC, n bigint, d double, f float, i smallint, "+
		"b boolean, s text, gone int, PRIMARY KEY (k, %s)) WITH CLUSTERING ORDER BY (%s) AND series = {'rollup': '10m'%s}",
		timeType, seq, key, order, unit)}
	for k := range 4 {
		rows, columns, values := []int{seriesPoints, 300, 70, 3}[k], "n, d, f", "(g * 7 % 31) + g / 20, (g * 5 % 41) / 4.0 - 3, g % 9"
		if k == 1 {
			columns, values = "n, i, b, s, gone", "g / 3, g % 5, g % 3 = 0, 's' || g % 4, 1"
		}
		if w.further {
			columns, values = columns+", seq", values+", 0"
		}
		list = append(list, fmt.Sprintf("INSERT INTO points (k, at, %s) SELECT %d, CAST(%d + %d * g AS %s), %s FROM generate_series(0, %d) g",
			columns, k, seriesStart, seriesStride, timeType, values, rows-1))
	}
	return append(list, "UPDATE points SET rack = 'r1' WHERE k IN (0, 2)", "UPDATE points SET rack = 'only' WHERE k = 7")
}

// write changes a few points. Plain writes leave the chunks plain.
func (w *seriesWorld) write(plain bool) string {
	k, at, seq, seqIs := w.IntN(6), w.time(false), "", ""
	columns := "k, at"
	if w.further {
		seq, columns = fmt.Sprint(", ", w.IntN(2)), columns+", seq"
		seqIs = " AND seq = " + seq[2:]
	}
	switch choice := w.IntN(10); {
	case plain || choice < 3:
		return fmt.Sprintf("INSERT INTO points (%s, n, d, f, s) VALUES (%d, %s%s, %d, %s, 1, 'new')", columns, k, at, seq,
			w.IntN(100), w.one("2.5", "-1", "2.5", "7.25", "NaN", "Infinity"))
	case choice < 6:
		return fmt.Sprintf("UPDATE points SET %s WHERE k = %d AND at = %s%s", w.one("n = null", "i = 9", "d = 0.5, s = ''"), k, at, seqIs)
	case choice < 8:
		return fmt.Sprintf("DELETE FROM points WHERE k = %d AND at = %s", k, at)
	}
	return fmt.Sprintf("DELETE FROM points WHERE k = %d AND at >= %s AND at < %s", k, at, w.time(true))
}

func (w *seriesWorld) where() string {
	var list []string
	for range w.IntN(3) {
		list = append(list, w.one(
			"at "+w.one(">", ">=", "<", "<=")+" "+w.time(true), w.time(true)+w.one(" < at", " >= at"),
			"at BETWEEN "+w.time(true)+" AND "+w.time(true), "at "+w.one("= ", "<> ")+w.time(false),
			w.bucket()+w.one(" > ", " <= ", " = ")+w.time(false),
			fmt.Sprint("k ", w.one("= ", "<> ", "> "), w.IntN(3)), w.one("k IN (0, 1, 7)", "rack = 'r1'", "rack IS NULL"),
			fmt.Sprint(w.one("n", "d", "f", "i"), w.one(" > ", " <= ", " >= "), w.IntN(70)/(1+w.IntN(8))),
			w.one("n > 30.5", "10 > n", "d < 100", "n >= 0", "s = 's1'", "b", "n % 2 = 0", "n IS NULL", "(k = 1 OR n > 50)")))
	}
	if list == nil {
		return ""
	}
	return " WHERE " + strings.Join(list, " AND ")
}

func (w *seriesWorld) bucket() string {
	if w.bigint {
		return w.one("time_bucket(600000, at)", "time_bucket(3600000, at)", "time_bucket(70000, at)", "at / 1800000")
	}
	return w.one("time_bucket('10 minutes', at)", "time_bucket('1 hour', at)", "time_bucket('7 minutes', at)",
		"date_trunc('hour', at)", "date_trunc('day', at)", "date_bin('30 minutes', at, '2020-01-01 00:05+00')", "CAST(at AS date)")
}

func (w *seriesWorld) query() string {
	field := func() string { return w.one("n", "n", "d", "f", "i") }
	from, further := " FROM points p"+w.where(), ""
	if w.further {
		further = ", seq"
	}
	switch w.IntN(8) {
	case 0:
		return "SELECT " + w.one("*", "k, at", "s, b, rack", "n + 1, d") + from
	case 1:
		return fmt.Sprintf("SELECT DISTINCT ON (k) *%s ORDER BY k, at %s%s", from, w.one("DESC", "DESC", "ASC"), further)
	case 2:
		return fmt.Sprintf("SELECT *%s ORDER BY at %s, k%s LIMIT %d", from, w.one("DESC", "ASC"), further, 1+w.IntN(90))
	case 3:
		end := w.one("last", "last", "first")
		return fmt.Sprintf("SELECT k, %s(%s, at), %[1]s(%[3]s, at)%s GROUP BY k", end, field(), field(), from)
	}
	keys := slices.DeleteFunc([]string{"k", w.bucket(), w.one("rack", "k % 2", "s")}, func(string) bool { return w.IntN(5) < 2 })
	selected := slices.Clone(keys)
	for range 1 + w.IntN(3) {
		call := w.one("count(*)", "min(at)", "max(at)", w.one("count", "sum", "min", "max")+"("+field()+")", "avg("+field()+")")
		if slices.Contains(keys, "k") && w.IntN(3) == 0 { // of several series, any may be the first
			call = w.one("first", "last") + "(" + field() + ", at)"
		}
		selected = append(selected, call)
	}
	if len(keys) > 0 {
		from += " GROUP BY " + strings.Join(keys, ", ") + w.one("", "", " HAVING count(*) > 5")
	}
	return "SELECT " + strings.Join(selected, ", ") + from
}

// seriesScans compares SQL on series tables whose points are in the head, in chunks, and in both.
func (c *comparison) seriesScans(stream uint64) {
	c.must("CREATE ROLE packer WITH LOGIN = true AND SUPERUSER = true AND PASSWORD = 'packs the chunks'")
	for variant := range 2 * uint64(max(1, shortcutStatements()/4000)) {
		mix := rand.New(rand.NewPCG(c.seed+variant, 3+stream))
		w := &seriesWorld{Rand: mix, bigint: (variant+stream)%4 == 2, further: variant%2 == 1}
		c.schema = w.create((variant/2+variant+stream)%2 == 1)
		for _, statement := range c.schema {
			c.must(statement)
		}
		for round := range 5 {
			for i := range []int{0, 0, 6, 6, 8}[round] {
				if c.schema = append(c.schema, w.write(round < 3)); round == 3 && i == 0 {
					c.schema[len(c.schema)-1] = "ALTER TABLE points DROP gone"
				}
				c.must(c.schema[len(c.schema)-1])
			}
			for i, n := range c.nodes {
				if n.Engine().SQL().SeriesPageRows = []int{0, 0, 100}[mix.IntN(3)]; round > 0 && (round+i)%4 != 0 {
					c.compact(n.Endpoints().HTTP)
				}
			}
			queries := []int{5, 40, 20, 15, 15}[round]
			if sizes.Current() != "" { // each takes many more pages
				queries /= 5
			}
			for range queries {
				s := trial{Step: Step{Statement: w.query()}, sql: true, unordered: true, anyForm: true, node: mix.IntN(len(c.nodes))}
				s.level = []consistency.Level{consistency.One, consistency.Quorum}[mix.IntN(2)]
				c.must(s.Statement) // equal errors must not pass for equal answers
				c.compare(&s, mix)
			}
		}
		c.must("DROP TABLE points")
	}
	for _, n := range c.nodes {
		n.Engine().SQL().SeriesPageRows = 0
	}
}

// compact has a node turn all of its points into full chunks.
func (c *comparison) compact(address string) {
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, "http://"+address+"/v1/compact?table=d.points", nil)
	if err != nil {
		c.t.Fatal(err)
	}
	req.SetBasicAuth("packer", "packs the chunks")
	res, err := http.DefaultClient.Do(req)
	if err != nil || res.StatusCode != http.StatusOK {
		c.t.Fatalf("compact: %v, %v", res, err)
	}
	_ = res.Body.Close() // only the status counts
}
