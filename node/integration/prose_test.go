package integration

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// TestProseSurvivesUnloadAndLoad adds unload's pages to what the loader's TestRoundTrip covers.
func TestProseSurvivesUnloadAndLoad(t *testing.T) {
	const table = "CREATE SCHEMA s; CREATE TABLE s.t (id int PRIMARY KEY, body text);"
	from, to := nodetest.Start(t), nodetest.Start(t)
	random := rand.New(rand.NewPCG(uint64(formats.SampleBytes), 0))
	pieces := []string{`"Well," she said, "it's late."`, `A 5" nail; é`, "id,body", "7,seven", "\t", `\`, "\n", "\n\n", "\r\n"}
	var rows []string
	for id := range 120 {
		var body strings.Builder
		for range 1 + random.IntN(80) {
			body.WriteString(pieces[random.IntN(len(pieces))])
		}
		rows = append(rows, fmt.Sprintf("INSERT INTO s.t (id, body) VALUES (%d, %s);", id, types.QuoteString(body.String())))
	}
	from.Exec(table + strings.Join(rows, "\n"))
	to.Exec(table)
	for _, extension := range []string{"csv", "tsv", "ndjson", "json", "parquet", "xlsx"} {
		transfer(t, from, to, "s.t", extension)
		expectSameRows(t, from, to, "s.t")
		to.Exec("TRUNCATE s.t;")
	}
}
