package wire

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

func TestRunsOfValuesAreReadAsSingleOnesAre(t *testing.T) {
	shortcuttest.Compare(t, fault.ValueRuns, 3000, func(random *rand.Rand) string {
		const values = 4
		var body []byte
		for range values {
			size := shortcuttest.Pick[int32](random, 0, 1, 1, 5, 5, -1, -2, -3)
			body = binary.BigEndian.AppendUint32(body, uint32(size))
			body = append(body, "abcde"[:max(size, 0)]...)
		}
		body = body[:len(body)-shortcuttest.Pick(random, 0, 0, 1, 4)]
		d := NewDecoder(append([]byte{1, 0, 1, 7, 0, values}, body...)) // a prepared statement with the id 7
		s := decodeBatchStatement(&d, shortcuttest.Pick(random, V3, V4), nil)
		r := Result{rows: NewDecoder(body), left: 1}
		r.Columns = slices.Grow(r.Columns, values)[:values]
		return fmt.Sprintf("%x: %#v %v %v, %v %#v", body, s.Values, s.Unset, d.Err(), r.Next(), r.row)
	})
}
