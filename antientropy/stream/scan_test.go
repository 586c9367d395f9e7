package stream

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/antientropy/merkle"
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
