package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/fault"
)

// pointBatches writes the same unlogged batches to two series tables, as points to one and as mutations to the other.
func (c *comparison) pointBatches() {
	defer fault.PointBatches.Switch(true)
	var answers [2][]string
	for i, table := range []string{"by_mutations", "by_points"} {
		fault.PointBatches.Switch(i == 1)
		c.must("CREATE TABLE " + table + " (k int, at timestamp, s int static, a int, b text, PRIMARY KEY (k, at)) WITH series = {}")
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
		var err error
		answers[i], err = c.ask(&trial{Step: Step{Statement: "SELECT * FROM " + table}, level: consistency.All})
		if err != nil || len(answers[i]) < 10 {
			c.t.Fatal(answers[i], err)
		}
		c.must("DROP TABLE " + table)
	}
	if !slices.Equal(answers[0], answers[1]) {
		c.t.Errorf("as mutations: %v\nas points: %v", answers[0], answers[1])
	}
}
