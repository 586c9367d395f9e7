package stream

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The last row of an interval fills both the page and the step, in a table without clustering columns.
func TestAScanNeverStopsBeyondItsInterval(t *testing.T) {
	bubble(t, 2, func(t *testing.T, k *kit) {
		m := insert(1, 1, 10, strings.Repeat("x", pageBytes))
		m.Rows[0].Clustering = []byte{}
		k.nodes[0].write(m)
		iv := merkle.Interval{
			Lower: merkle.AtToken(m.Token - 1),
			Upper: merkle.Bound{Kind: merkle.BehindRow, Token: m.Token, Key: m.Key, Clustering: []byte{}},
		}
		s, items := scanner{store: k.nodes[0].engine, table: testTable, left: 1}, 0
		stop, err := s.scan(t.Context(), &iv, func(*item) bool {
			items++
			return true
		})
		if err != nil || stop != nil || items != 1 {
			t.Errorf("the scan visited %d items and stopped at %v (%v), want 1 item and no stop", items, stop, err)
		}
	})
}

func TestPagesGrowUnlessTheThrottleIsLow(t *testing.T) {
	bubble(t, 0, func(t *testing.T, _ *kit) {
		for rate, want := range map[int64]int{0: max(maxPageBytes, pageBytes), 1000: pageBytes} {
			s, iv := scanner{left: -1, pace: paceAt(rate)}, merkle.OfRange(everything, 1)
			var limits []int
			_, err := s.pages(t.Context(), &iv, func(_ context.Context, spec *storeapi.ReadSpec) (int, *row.Position, error) {
				if limits = append(limits, spec.ByteLimit); len(limits) == 20 {
					return 0, nil, nil
				}
				return spec.ByteLimit, &row.Position{Key: key(len(limits)), Done: true}, nil
			})
			if err != nil || limits[0] != pageBytes || limits[len(limits)-1] != want {
				t.Errorf("at %d bytes/s: pages of %v, %v", rate, limits, err)
			}
		}
	})
}

// One replica has a row that the other has not synced yet, so they look equal.
func TestNoAgreementRestsOnAnUnsyncedRow(t *testing.T) {
	for slow := range 2 {
		bubble(t, 2, func(t *testing.T, k *kit) {
			m := insert(1, 1, 10, "v")
			k.nodes[1-slow].write(m)
			synced := make(chan struct{})
			disable, err := fault.Enable("storage/wal-sync", func() error { <-synced; return nil })
			if err != nil {
				t.Fatal(err)
			}
			defer disable()
			k.nodes[slow].engine.Apply([]row.Mutation{m}, func(error) {})
			release := time.AfterFunc(500*time.Millisecond, func() { close(synced) })
			if k.repair(); release.Stop() {
				close(synced)
				t.Errorf("the session ended before node %d had synced", slow)
			}
		})
	}
}
