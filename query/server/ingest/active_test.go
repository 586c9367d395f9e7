package ingest

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestQuietSeriesMakeRoomAfterAnHour(t *testing.T) {
	a, start := activeSeries{limit: 2, tables: map[row.StorageID]*index{}}, time.Unix(1_700_000_000, 0)
	for _, step := range []struct {
		minute  time.Duration
		token   vnodes.Token
		refused int
	}{{0, 1, 0}, {0, 2, 0}, {0, 3, 1}, {50, 1, 0}, {60, 3, 1}, {70, 3, 0}, {70, 2, 1}, {70, 1, 0}} {
		w := &Writer{collected: &collected{series: []seriesState{{token: step.token, points: 1}}}}
		table := &Table{w: w, schema: &schema.Table{Storage: 1}, series: []int32{0}}
		if got := a.admit(start.Add(step.minute*time.Minute), table); got != step.refused {
			t.Errorf("%+v: %d points are refused", step, got)
		}
	}
}

func TestEachSeriesIsCountedOnce(t *testing.T) {
	a, start := activeSeries{limit: 900, tables: map[row.StorageID]*index{}}, time.Unix(1_700_000_000, 0)
	for round := range 10 {
		table := &Table{w: &Writer{collected: &collected{}}, schema: &schema.Table{Storage: 1}}
		for i := range 100 * (round + 1) {
			table.series, table.w.series = append(table.series, int32(i)), append(table.w.series, seriesState{token: vnodes.Token(i), points: 1})
		}
		now := start.Add(time.Duration(round) * 4 * time.Minute)
		if refused := a.admit(now, table); refused != round/9*100 || a.used != len(table.series)-refused {
			t.Errorf("of %d series, %d are refused and %d are active", len(table.series), refused, a.used)
		}
	}
}
