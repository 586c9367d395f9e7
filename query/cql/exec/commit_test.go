package exec

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestOnlyAWriteTimeoutLeavesTheOutcomeOpen(t *testing.T) {
	for _, test := range []struct {
		err  error
		want string
	}{
		{&coordinator.Failure{Write: true, Kind: coordinator.WriteCAS, Failed: 2, Reason: "the disk is full"}, "the disk is full"},
		{&coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS}, "read at SERIAL"},
	} {
		err := asInTransaction(test.err)
		got, _ := errors.AsType[*wire.Error](ClientError(err))
		if !txn.MayHaveWritten(err) || got.Code != wire.CodeWriteTimeout || !strings.Contains(got.Message, test.want) {
			t.Errorf("%v became %v", test.err, got)
		}
	}
}

// A restamped mutation replaces whatever is older, and its own deletions spare its writes.
func TestRestamp(t *testing.T) {
	fragment := func(deleted int64, cells ...row.Cell) []byte {
		var b row.Builder
		b.Delete(deleted)
		for _, c := range cells {
			b.Add(c)
		}
		return b.Append(nil)
	}
	value := func(at int64) row.Cell { return row.Cell{Column: 1, Kind: row.Live, Timestamp: at, Value: []byte("v")} }
	cleared := func(at int64) row.Cell { return row.Cell{Column: 2, Kind: row.ComplexTombstone, Timestamp: at} }
	header := func(deleted int64) []byte { return (&row.Header{Deletion: deleted}).Append(nil) }
	rows := func(fragments ...[]byte) (list []row.Entry) {
		for i, f := range fragments {
			list = append(list, row.Entry{Clustering: []byte{byte(i)}, Fragment: f})
		}
		return list
	}
	const none = row.NoDeletion
	for name, c := range map[string]struct{ given, want row.Mutation }{
		"a replaced collection": {
			row.Mutation{Rows: rows(fragment(none, value(5), cleared(4)))},
			row.Mutation{Rows: rows(fragment(none, value(100), cleared(99)))},
		},
		"a write after its row's deletion": {
			row.Mutation{Rows: rows(fragment(3, value(5)))},
			row.Mutation{Rows: rows(fragment(99, value(100)))},
		},
		"writes after and before their partition's deletion": {
			row.Mutation{Header: header(5), Rows: rows(fragment(none, value(6)), fragment(none, value(4)))},
			row.Mutation{Header: header(99), Rows: rows(fragment(none, value(100)))},
		},
	} {
		if got, err := Restamp(&c.given, 100); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v: %v", name, got, c.want, err)
		}
	}
}

func TestRowsWithOneTimestampAreRestampedAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.SoleTimestamp, 2000, func(random *rand.Rand) string {
		var b row.Builder
		b.Delete(shortcuttest.Pick(random, row.NoDeletion, row.NoDeletion, row.NoDeletion, 1))
		for range random.IntN(4) {
			c := shortcuttest.Pick(random, row.Cell{Value: []byte("v")}, row.Cell{Path: []byte("p")},
				row.Cell{Expiry: 60, TTL: 5}, row.Cell{Expiry: 70, TTL: 9}, row.Cell{Kind: row.Tombstone},
				row.Cell{Kind: row.ComplexTombstone})
			c.Column, c.Timestamp = shortcuttest.Pick[row.ColumnID](random, 1, 2, 300), shortcuttest.Pick[int64](random, 5, 5, 5, 6)
			b.Add(c)
		}
		m := row.Mutation{Rows: []row.Entry{{Fragment: b.Append(nil)}}}
		copied, err := Restamp(&m, 100)
		given := fmt.Sprintf("%x: %x, %v", m.Rows, copied.Rows, err) // Restamp has left m as it was.
		err = RestampInPlace(&m, 200)
		return fmt.Sprintf("%s, in place %x, %v", given, m.Rows, err)
	})
}
