package ingest

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestQuietSeriesMakeRoomAfterAnHour(t *testing.T) {
	a, start := activeSeries{limit: 2}, time.Unix(1_700_000_000, 0)
	for _, step := range []struct {
		minute  time.Duration
		token   vnodes.Token
		refused int
	}{{0, 1, 0}, {0, 2, 0}, {0, 3, 1}, {50, 1, 0}, {60, 3, 1}, {70, 3, 0}, {70, 2, 1}, {70, 1, 0}} {
		w := &Writer{buffers: &buffers{series: []seriesState{{token: step.token, points: 1}}}}
		table := &Table{w: w, schema: &schema.Table{Storage: 1}, series: []int32{0}}
		if got := a.admit(start.Add(step.minute*time.Minute), table); got != step.refused {
			t.Errorf("%+v: %d points are refused", step, got)
		}
	}
}
