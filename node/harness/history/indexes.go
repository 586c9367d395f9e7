package history

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// indexes: all sessions write, delete and let expire the same few rows and statics. Once it is quiet, each index and a view give what a scan of the table does.
type indexes struct {
	suite *Suite
	kept  atomic.Bool // the row that nobody deletes was acknowledged
}

const (
	indexesValues = 3
	indexesTTL    = 3 * time.Second // the longest of those that end
	indexesTries  = 5               // a write whose outcome was unknown may arrive between two final reads
	indexesKept   = "INSERT INTO $ (p, c, a) VALUES (0, 0, 0)"
)

// In these, $ is the table and each # a value.
var indexesWrites = []string{
	"INSERT INTO $ (p, c, a, b, s) VALUES (1##, #, #, #, #)", "INSERT INTO $ (p, c, a, b) VALUES (1##, #, #, #) USING TTL 86400", "UPDATE $ USING TTL # SET a = # WHERE p = 1## AND c = #",
	"UPDATE $ SET b = # WHERE p = 1## AND c = #", "UPDATE $ SET a = # WHERE p = 1## AND c = #", "UPDATE $ USING TTL # SET s = # WHERE p = 1##",
	"DELETE a FROM $ WHERE p = 1## AND c = #", "DELETE FROM $ WHERE p = 1## AND c > #", "DELETE FROM $ WHERE p = 1##", indexesKept,
}

// indexesQueries have what they want of a row's a, b and s, where # is v.
var indexesQueries = []struct {
	from  string
	wants func(a, b, s, v string) bool
}{
	{"$ WHERE a = #", func(a, _, _, v string) bool { return a == v }},
	{"$ WHERE b <= #", func(_, b, _, v string) bool { return b != "null" && b <= v }},
	{"$ WHERE a = # AND b = #", func(a, b, _, v string) bool { return a == v && b == v }},
	{"$ WHERE s = #", func(_, _, s, v string) bool { return s == v }},
	{"$ WHERE s = # AND a = #", func(a, _, s, v string) bool { return s == v && a == v }},
	{"$_by_a WHERE a = #", func(a, _, _, v string) bool { return a == v }},
}

// fill puts the table and values into a text.
func (w *indexes) fill(text string, value func() int) string {
	return strings.Map(func(r rune) rune {
		if r == '#' {
			return '0' + rune(value())
		}
		return r
	}, strings.ReplaceAll(text, "$", w.suite.table("indexes")))
}

func (w *indexes) tables() []string {
	return strings.Split(w.fill(`CREATE TABLE IF NOT EXISTS $ (p int, c int, a int, b int, s int static, PRIMARY KEY (p, c))
CREATE MATERIALIZED VIEW IF NOT EXISTS $_by_a AS SELECT p, c, a, b FROM $ WHERE p IS NOT NULL AND c IS NOT NULL AND a IS NOT NULL PRIMARY KEY (a, p, c)
CREATE INDEX IF NOT EXISTS ON $ (a) USING 'sai'
CREATE INDEX IF NOT EXISTS ON $ (b) USING 'sai'
CREATE INDEX IF NOT EXISTS ON $ (s) USING 'sai'`, nil), "\n")
}

func (w *indexes) prepare(context.Context, *Session) error { return nil }

func (w *indexes) step(ctx context.Context, s *Session) {
	value := func() int { return s.rand.IntN(indexesValues) }
	if s.rand.IntN(8) == 0 { // has stale entries swept
		s.do(ctx, "indexes", &Statement{CQL: w.fill("SELECT p FROM "+indexesQueries[s.rand.IntN(len(indexesQueries))].from, value), Level: w.suite.o.Read})
		return
	}
	text := indexesWrites[s.rand.IntN(len(indexesWrites))]
	if s.write(ctx, "indexes", w.fill(text, value)) == Done && text == indexesKept {
		w.kept.Store(true)
	}
}

func (w *indexes) final(ctx context.Context, s *Session) {
	s.sleep(ctx, indexesTTL+w.suite.o.Slack)
	var before []string
	var wrong string
	for range indexesTries {
		all, ok := s.readAll(ctx, "indexes", w.fill("SELECT p, c, a, b, s FROM $", nil))
		if !ok {
			return
		}
		if wrong != "" && slices.Equal(all, before) {
			break
		}
		if before, wrong = all, w.differs(ctx, s, all); wrong == "" {
			return
		}
	}
	w.suite.violation("indexes", "differs", "indexes", wrong)
}

// differs names a query whose answer isn't that of a scan.
func (w *indexes) differs(ctx context.Context, s *Session, all []string) string {
	if len(all) == 0 && w.kept.Load() {
		return "the table is empty"
	}
	for _, q := range indexesQueries {
		for v := range indexesValues {
			var want []string
			for _, r := range all {
				if f := strings.Split(r, "|"); q.wants(f[2], f[3], f[4], fmt.Sprint(v)) {
					want = append(want, strings.Join(f[:4], "|"))
				}
			}
			cql := w.fill("SELECT p, c, a, b FROM "+q.from, func() int { return v })
			got, ok := s.readAll(ctx, "indexes", cql)
			slices.Sort(want)
			if slices.Sort(got); ok && !slices.Equal(got, want) {
				return fmt.Sprintf("%s gave %q, a scan %q", cql, got, want)
			}
		}
	}
	return ""
}
