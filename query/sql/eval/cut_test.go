package eval

import (
	"math"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestCutMicrosecondsAreReported(t *testing.T) {
	for micros, want := range map[int64]int{1000: 0, -1000: 0, 1001: 1, -1: 1, math.MaxInt64: 0} {
		value := types.AppendInt64(nil, micros)
		list := types.AppendElement(types.AppendCount(nil, 1), value)
		for of, v := range map[*types.Type][]byte{Timestamptz: value, types.NewList(Timestamptz, true): list} {
			_, warnings, err := StoredRows(types.AppendElement(nil, v), 1, []*types.Type{of})
			if err != nil || len(warnings) != want {
				t.Errorf("%d as %s: %q, %v", micros, of, warnings, err)
			}
		}
	}
}
