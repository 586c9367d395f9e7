package schema

import (
	"reflect"
	"slices"
	"testing"
)

// TestEveryFieldHasAWayBack fails for a new field of Table until its author has decided how a restore brings it back.
func TestEveryFieldHasAWayBack(t *testing.T) {
	known := slices.Concat(
		// CREATE TABLE, CREATE INDEX and CREATE MATERIALIZED VIEW express these.
		[]string{"Keyspace", "Name", "Columns", "PartitionKey", "Clustering", "Statics", "Regulars", "Options", "Indexes",
			"Compact", "Views", "SQL", "PartOf"},
		// ALTER TABLE adds these: see Table.AddConstraints and Link.Add.
		[]string{"Constraints"},
		// These follow from an option and from State.
		[]string{"Series", "Ordered"},
		// A restored table gets its own: it has a new identity, and a new change log.
		[]string{"ID", "Storage", "Epoch", "NextColumn", "Dropped", "Log", "LogDeleted", "CameWithOwner", "KeyOrder"},
		// Only the hidden tables of a history have this.
		[]string{"ReadBack"},
		// These last only as long as a schema change or a query.
		[]string{"ReadOnly", "MigratingSince", "Provisional", "Holder", "AsOf", "VersionsFrom", "Virtual", "Base", "View"},
	)
	for f := range reflect.TypeFor[Table]().Fields() {
		if f.IsExported() && !slices.Contains(known, f.Name) {
			t.Errorf("Table.%s: print it in CREATE TABLE, or add it to State, and then list it here", f.Name)
		}
	}
}

func TestStateHasTheCutoffOfRollups(t *testing.T) {
	for option, want := range map[string]bool{keptRollups: true, `{"keep":"2d"}`: false} {
		c, made := seriesAfter(t, Empty(), simple("ks"), seriesTable(option))
		_, expired := seriesAfter(t, c, *made.Expire(7))
		if got := expired.State().OldestWindow; made.State().OldestWindow != nil || (got != nil) != want || want && *got != 7 {
			t.Errorf("%s: the state is %+v, and after an expiry %+v", option, made.State(), expired.State())
		}
	}
}
