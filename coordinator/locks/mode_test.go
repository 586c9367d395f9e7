package locks

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestConflictsAreSymmetric(t *testing.T) {
	for a := range modes {
		if len(conflictTable[a]) != int(modes) {
			t.Fatalf("the line of %s has %d columns, want %d", a, len(conflictTable[a]), modes)
		}
		for b := range a {
			if a.conflicts(b) != b.conflicts(a) {
				t.Errorf("%s and %s conflict in one direction only", a, b)
			}
		}
	}
}

func TestConflictsArePostgreSQLs(t *testing.T) {
	want := map[Mode][]Mode{
		AccessShare:          {AccessExclusive},
		RowShare:             {Exclusive, AccessExclusive},
		RowExclusive:         {Share, ShareRowExclusive, Exclusive, AccessExclusive},
		ShareUpdateExclusive: {ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
		Share:                {RowExclusive, ShareUpdateExclusive, ShareRowExclusive, Exclusive, AccessExclusive},
		ShareRowExclusive:    {RowExclusive, ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
		Exclusive:            {RowShare, RowExclusive, ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive},
		AccessExclusive: {
			AccessShare, RowShare, RowExclusive, ShareUpdateExclusive, Share, ShareRowExclusive, Exclusive, AccessExclusive,
		},
	}
	for a := range AccessExclusive + 1 {
		for b := range AccessExclusive + 1 {
			if got := a.conflicts(b); got != slices.Contains(want[a], b) {
				t.Errorf("%s conflicts with %s: %t, unlike in PostgreSQL", a, b, got)
			}
		}
		if got := ParseMode(a.String()); got != a {
			t.Errorf("ParseMode(%q) = %s", a, got)
		}
	}
}

// Weak locks on different nodes never meet, so a conflict between two of them would go unnoticed.
func TestWeakModesDoNotConflict(t *testing.T) {
	for a := range modes {
		for b := range modes {
			if a.weak() && b.weak() && a.conflicts(b) {
				t.Errorf("%s and %s are weak, and conflict", a, b)
			}
		}
	}
}

func TestObjectsAreDescribedByName(t *testing.T) {
	for want, l := range map[string]Lock{"type app.mood": Object("app", "mood", true), `relation app."a.b"`: Object("app", "a.b", false)} {
		if got := describe(l.name, &schema.Catalog{}); got != want {
			t.Errorf("the lock of %s is described as %s", want, got)
		}
	}
}
