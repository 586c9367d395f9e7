package replica

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// crawlingStore needs all the time that a page has for a few entries.
type crawlingStore struct {
	Store
	entries int
}

func (s crawlingStore) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if spec.TimeLimit == 0 || spec.ReadLimit == 0 {
		return nil, errors.New("the page is not bounded")
	}
	time.Sleep(spec.TimeLimit) // in virtual time
	short := *spec
	short.WorkLimit = s.entries
	return s.Store.Read(ctx, &short, buf)
}

// liveRows reads all pages as a SELECT does.
func (b *scanBed) liveRows(level consistency.Level, spec storeapi.ReadSpec) (all []string) {
	spec.Storage, spec.Now = testStorage, 1
	for more := true; more; more = spec.After != nil {
		r := &coordinator.ReadRequest{Level: level, Table: b.table, Spec: spec, LiveOnly: true}
		page, err := coordinator.ReadAndWait(b.t.Context(), b.nodes[0].coordinator.Read, r)
		if err != nil {
			b.t.Fatal(err)
		}
		rows, stop, err := rowsOf(b.t, page)
		if err != nil {
			b.t.Fatal(err)
		}
		all, spec.After = append(all, rows...), stop
		time.Sleep(time.Minute) // the spare replicas end their reads
	}
	return all
}

func TestReplicasThatStopAtDifferentPlaces(t *testing.T) {
	scanBubble(t, 3, true, func(t *testing.T, b *scanBed) {
		for c := range byte(240) {
			m := deletion("k", c, 1)
			switch c % 6 {
			case 0:
				m = mutation("k", c, "v", 1)
			case 1:
				gap := row.RangeDeletion{Start: []byte{0x40, c}, End: []byte{0x40, c + 1}, Timestamp: 2}
				h := row.Header{Deletion: row.NoDeletion, Ranges: []row.RangeDeletion{gap}}
				m.Header, m.Rows = h.Append(nil), nil
			}
			b.store(m, -1)
		}
		key := []byte("k")
		token := vnodes.PartitionToken(key)
		want := b.liveRows(consistency.All, storeapi.ReadSpec{Range: allTokens})
		for i, n := range b.nodes {
			n.replica.Store = crawlingStore{n.replica.Store, 90 - 20*i}
		}
		for _, spec := range []storeapi.ReadSpec{
			{Range: allTokens}, {Token: token, Key: key}, {Token: token, Key: key, Reverse: true},
		} {
			for _, level := range []consistency.Level{consistency.One, consistency.Quorum, consistency.All} {
				got := b.liveRows(level, spec)
				if spec.Reverse {
					slices.Reverse(got)
				}
				if len(got) != 40 || !slices.Equal(got, want) {
					t.Errorf("%s, %+v: %v, want %v", level, spec, got, want)
				}
			}
		}
		if repairs := b.sent(rpc.VerbWrite, 1) + b.sent(rpc.VerbWrite, 2); repairs > 0 {
			t.Errorf("%d read repairs of equal replicas", repairs)
		}
		b.store(deletion("k", 120, 5), 0)
		if got := b.liveRows(consistency.All, storeapi.ReadSpec{Range: allTokens}); len(got) != 39 {
			t.Errorf("%d rows after a deletion that one replica has missed, want 39", len(got))
		}
	})
}
