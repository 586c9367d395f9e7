package core_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestPagesEndByTimeAndBytesRead(t *testing.T) {
	for _, partitions := range []bool{false, true} {
		q := newJobQueue(t)
		q.partitions = partitions
		q.write("deleted", 0, 500, 1)
		q.write("live", 500, 501, 1)
		for _, limit := range []storeapi.ReadSpec{{ReadLimit: 100}, {TimeLimit: time.Nanosecond}} {
			spec := q.head(0)
			spec.OmitDead, spec.ByteLimit, spec.WorkLimit = 0, 1<<20, 1<<20
			want := ReadAll(t, q.e, spec)
			spec.ReadLimit, spec.TimeLimit = limit.ReadLimit, limit.TimeLimit
			if got := ReadAll(t, q.e, spec); !reflect.DeepEqual(got, want) {
				t.Errorf("%+v: %d rows, want %d", spec, len(got), len(want))
			}
			stops := func() bool { return Must(new(row.Joiner).Add(q.read(spec))) != nil }
			if stops() != partitions {
				t.Errorf("%+v: a page must end between small partitions, and never inside one", spec)
			}
			if spec.Count, spec.ByteLimit = true, 1000; !stops() {
				t.Errorf("%+v: a count has read all rows at once", spec)
			}
			spec.Slices = []storeapi.Slice{{Start: []byte{0xFF}}}
			if partitions && spec.TimeLimit > 0 && !stops() {
				t.Error("a scan has passed all partitions without a row in its slice at once")
			}
		}
	}
}
