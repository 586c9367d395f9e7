package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// taggedSeries compares queries that find series by their tags. A tag may be missing, empty, or look like a pattern.
func (c *comparison) taggedSeries() {
	mix := rand.New(rand.NewPCG(c.seed, 2))
	values := []string{"''", "'a'", "'ab'", "'a|b'", "'.'", "'é'"}
	value := func() string { return values[mix.IntN(len(values))] }
	c.schema = []string{"CREATE TABLE tagged (tags frozen<map<text, text>>, time bigint, v int, PRIMARY KEY (tags, time)) " +
		"WITH series = {'unit': 'ms'}"}
	c.must(c.schema[0])
	for i := range 80 {
		tags := []string{"'host': " + value(), "'dc': " + value(), "'a': 'host'"}
		key := "{" + strings.Join(slices.DeleteFunc(tags, func(string) bool { return mix.IntN(4) == 0 }), ", ") + "}"
		statement := fmt.Sprintf("INSERT INTO tagged (tags, time, v) VALUES (%s, %d, %d)", key, mix.IntN(4), i)
		if mix.IntN(10) == 0 {
			statement = "DELETE FROM tagged WHERE tags = " + key
		}
		c.must(statement)
		c.schema = append(c.schema, statement)
	}
	for _, q := range []struct {
		text      string // ? stands for a value
		sql, skip bool   // skip: replicas leave series out
	}{
		{"SELECT * FROM tagged WHERE tags['host'] = ?", false, true},
		{"SELECT * FROM tagged WHERE tags['host'] != ? AND tags['dc'] = ? AND time >= 1", false, true},
		{"SELECT count(*) FROM tagged WHERE tags['dc'] = ? AND v > 20 ALLOW FILTERING", false, true},
		{"SELECT * FROM tagged WHERE tags['host'] = ? PER PARTITION LIMIT 1 LIMIT 5", false, true},
		{"SELECT v + 0 FROM tagged t WHERE ? = t.tags['host'] ORDER BY 1", true, true},
		{"SELECT tags['dc'], sum(v) FROM tagged WHERE tags['host'] IN (?, ?, NULL) GROUP BY 1 ORDER BY 1", true, true},
		{"SELECT v FROM tagged WHERE tags['host'] = ANY (ARRAY[?, ?]) ORDER BY v", true, true},
		{"SELECT a.v, b.v FROM tagged a LEFT JOIN tagged b ON a.time = b.time AND b.tags['dc'] = ? " +
			"WHERE a.tags['host'] = ? ORDER BY 1, 2", true, true},
		{"SELECT v FROM tagged WHERE tags['host'] = ? OR tags['dc'] = ? ORDER BY v", true, false},
		{"SELECT v FROM tagged WHERE tags['host'] NOT IN (?, ?) ORDER BY v", true, false},
	} {
		before := fault.TagFilter.Taken()
		for range 6 {
			s := trial{Step: Step{Statement: q.text, Options: "page=3"}, sql: q.sql, node: mix.IntN(len(c.nodes))}
			for strings.Contains(s.Statement, "?") {
				s.Statement = strings.Replace(s.Statement, "?", value(), 1)
			}
			s.level = []consistency.Level{consistency.One, consistency.Quorum}[mix.IntN(2)]
			c.must(s.Statement) // equal errors must not pass for equal answers
			c.compare(&s, mix)
		}
		if skipped := fault.TagFilter.Taken() > before; skipped != q.skip {
			c.t.Errorf("%s: series were skipped by their tags: %v, want %v", q.text, skipped, q.skip)
		}
	}
	c.must("DROP TABLE tagged")
}
