package conformance

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pointBatches writes the same unlogged batches to two tables, with and without the shortcuts of batches. A series table
// gets them as points, or as mutations.
func (c *comparison) pointBatches(options string) {
	defer fault.PointBatches.Switch(true)
	defer fault.RepeatedInserts.Switch(true)
	var answers [2][]string
	began := time.Now()
	for i, table := range []string{"by_mutations", "by_points"} {
		fault.PointBatches.Switch(i == 1)
		fault.RepeatedInserts.Switch(i == 1)
		c.must("CREATE TABLE " + table + " (k int, at timestamp, s int static, a int, b text, PRIMARY KEY (k, at)) " + options)
		mix := rand.New(rand.NewPCG(c.seed, 3))
		for range 30 {
			batch := "BEGIN UNLOGGED BATCH "
			for range 2 + mix.IntN(10) {
				forms := []string{
					"INSERT INTO T (k, at, a) VALUES (%[1]d, %[2]d, %[3]d); ", "INSERT INTO T (k, at, b) VALUES (%[1]d, %[2]d, '%[3]d'); ",
					"UPDATE T SET a = %[3]d, b = null WHERE k = %[1]d AND at = %[2]d; ", "DELETE FROM T WHERE k = %[1]d AND at IN (%[2]d, %[3]d); ",
				}
				form := forms[mix.IntN(len(forms))]
				if mix.IntN(30) == 0 {
					form = "UPDATE T SET s = %[2]d%[3]d WHERE k = %[1]d; "
				}
				batch += fmt.Sprintf(strings.Replace(form, " T ", " "+table+" ", 1), mix.IntN(12), mix.IntN(6), mix.IntN(20))
			}
			c.must(batch + "APPLY BATCH")
		}
		refusals := c.repeatedInserts(table, mix, began)
		rows, err := c.ask(&trial{Step: Step{Statement: "SELECT * FROM " + table}, level: consistency.All})
		if err != nil || len(rows) < 10 {
			c.t.Fatal(rows, err)
		}
		stamps, err := c.ask(&trial{Step: Step{Statement: "SELECT writetime(a), writetime(b) FROM " + table + " WHERE k = 100"}, level: consistency.All})
		if err != nil {
			c.t.Fatal(err)
		}
		answers[i] = slices.Concat(rows, stamps, refusals)
		c.must("DROP TABLE " + table)
	}
	if !slices.Equal(answers[0], answers[1]) {
		c.t.Errorf("as mutations: %v\nas points: %v", answers[0], answers[1])
	}
}

// repeatedInserts sends batches of one prepared INSERT, some of whose values are null, unset or invalid. It returns the
// errors and warnings.
func (c *comparison) repeatedInserts(table string, mix *rand.Rand, began time.Time) (refusals []string) {
	e, session := c.nodes[0].Engine(), &query.Session{Keyspace: "d", Internal: true}
	insert, err := e.Prepare(c.t.Context(), session, "INSERT INTO "+table+" (b, k, at, a) VALUES (?, ?, ?, ?) USING TIMESTAMP ?", "")
	if err != nil {
		c.t.Fatal(err)
	}
	base := began.UnixMicro()
	for n := range int64(60) {
		batch := make([]query.BatchStatement, 2+mix.IntN(8))
		for i := range batch {
			values := [][]byte{bytes.Repeat([]byte{'b'}, mix.IntN(300)), types.AppendInt32(nil, 100+mix.Int32N(2)),
				types.AppendInt64(nil, mix.Int64N(50)), types.AppendInt32(nil, mix.Int32()), types.AppendInt64(nil, base+2*n+mix.Int64N(2))}
			unset, odd := make([]bool, len(values)), mix.IntN(len(values))
			switch mix.IntN(24) {
			case 0:
				values[odd] = nil
			case 1:
				values[odd] = []byte{}
			case 2, 3:
				values[odd], unset[odd] = nil, true
			case 4:
				values[odd] = []byte{0x7F, 0xFF, 0, 0, 0, 0, 0, 0} // not UTF-8, not an int, and far in the future
			}
			batch[i] = query.BatchStatement{ID: &insert.ID, Values: values, Unset: unset}
		}
		params := &query.Params{Level: consistency.All, Timestamp: base + 2*n}
		if res, err := e.Batch(c.t.Context(), session, query.BatchUnlogged, batch, params); err == nil {
			refusals = append(refusals, strings.ReplaceAll(fmt.Sprint(res.Warnings), table, "T"))
		} else {
			reason, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), table, "T"), "ahead of now")
			refusals = append(refusals, fmt.Sprint(n, statementPlace.ReplaceAllString(reason, "")))
		}
	}
	return refusals
}

var statementPlace = regexp.MustCompile(`^line \d+:\d+ `)
