package metalog

import (
	"errors"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func debtOf(kind row.DebtKind, ranges ...vnodes.Range) row.Absences {
	debt := row.Debt{Kind: kind, Tables: []row.StorageID{1, 300}, Ranges: ranges}
	return row.Absences{{Host: host(3), Debts: []row.Debt{debt}}}
}

// addAbsenceSamples ends the moves of a state without a member.
func addAbsenceSamples(all map[string][]byte, st *State) {
	absent := &Entry{Kind: EntryAbsent, ID: proposalID(40), Ring: st.RingEpoch, Absences: row.Absences{{Host: host(3)}}}
	st, _, _ = Apply(st, absent)
	debts := debtOf(row.Owes, vnodes.Range{Start: -5, End: 7, After: "a", Through: "b"})
	settle := &Entry{Kind: EntrySettle, ID: proposalID(41), Ring: st.RingEpoch, Absences: debts}
	st, _, err := Apply(st, settle)
	if err != nil {
		panic(err)
	}
	all["entry-absent"], all["entry-settle-debts"] = absent.Append(nil), settle.Append(nil)
	all["snapshot-absent"] = st.Append(nil)
	all["entry-caught-up"] = (&Entry{Kind: EntryCaughtUp, ID: proposalID(42), Absences: st.Absences}).Append(nil)
}

func TestDebtsLastUntilTheMemberHasCaughtUpOnAll(t *testing.T) {
	st := founded(t, 5)
	apply := func(e Entry, want error) {
		t.Helper()
		e.ID, e.Ring = [16]byte{77, byte(st.Epoch)}, st.RingEpoch
		next, _, err := Apply(st, &e)
		if !errors.Is(err, want) {
			t.Fatalf("%s: %v, want %v", e.Kind, err, want)
		}
		if st, err = DecodeState(next.Append(nil)); err != nil { // as for a node that gets a snapshot
			t.Fatal(err)
		}
	}
	leave := func(id vnodes.HostID) {
		apply(Entry{Kind: EntryMove, Steps: []Step{{Host: id, From: vnodes.StateNormal, To: vnodes.StateLeaving}}}, nil)
	}
	allPaid := func() Entry {
		return Entry{Kind: EntryCaughtUp, Absences: row.Absences{{Host: host(3), Epoch: st.Absences[0].Epoch}}}
	}
	leave(host(1))
	apply(Entry{Kind: EntryAbsent, Absences: row.Absences{{Host: host(3)}}}, nil)
	apply(Entry{Kind: EntrySettle, Absences: debtOf(row.Lacks, vnodes.Range{Start: 0, End: 10})}, nil)
	outdated := allPaid()
	leave(host(2))
	apply(Entry{Kind: EntrySettle, Absences: debtOf(row.Lacks, vnodes.Range{Start: -5, End: 7})}, nil)
	apply(outdated, ErrInvalid)
	want := debtOf(row.Lacks, vnodes.Range{Start: -5, End: 10})
	if !reflect.DeepEqual(st.Absences[0].Debts, want[0].Debts) {
		t.Errorf("after two changes: %+v", st.Absences)
	}
	leave(host(4))
	if apply(allPaid(), nil); len(st.Absences) > 0 || st.RingEpoch != st.Epoch {
		t.Errorf("a return during a move: %+v, ring %d at epoch %d", st.Absences, st.RingEpoch, st.Epoch)
	}
}
