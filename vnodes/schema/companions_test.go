package schema

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/trie"
)

const keptRollups = `{"keep":"2d","rollup":"1h","keep_rollup":"9d"}`

func tableWithLayout(name string, id byte, layout []ColumnDef) Change {
	ch := Change{Op: CreateTable, Keyspace: "ks", Name: name, ID: [16]byte{id}}
	positions := map[ColumnKind]int{}
	for _, c := range layout {
		c.Position = positions[c.Kind]
		positions[c.Kind]++
		ch.Columns = append(ch.Columns, c)
	}
	return ch
}

// pairs are the changes that create ks.t and its companion, by the suffix of the companion's name.
var pairs = map[string][]Change{
	"_1h":        {seriesTable(keptRollups), rollupTable("9d")},
	ChunksSuffix: {tableWithLayout("t", 9, BucketRecords), tableWithLayout("t"+ChunksSuffix, 2, BucketChunks)},
}

func on(op Op, name string) Change { return Change{Op: op, Keyspace: "ks", Name: name} }

func renaming(from, to string) Change {
	ch := on(AlterTable, from)
	ch.SQL().RenameTo = to
	return ch
}

// current applies changes as a node of this release proposes them, and passes the catalog through its bytes.
func current(t *testing.T, c *Catalog, changes ...Change) *Catalog {
	t.Helper()
	for _, ch := range changes {
		c = play(t, c, ch.WithCompanions())
	}
	read, err := DecodeCatalog(c.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return read
}

func wantTables(t *testing.T, c *Catalog, want ...string) {
	t.Helper()
	if got := c.Keyspaces["ks"].Tables.Names(); !slices.Equal(got, want) {
		t.Errorf("the tables are %v, want %v", got, want)
	}
}

// eachPair runs f on each kind of owner, once as this release creates it and once as an earlier release did.
func eachPair(t *testing.T, f func(t *testing.T, c *Catalog, suffix string)) {
	for suffix, changes := range pairs {
		empty := apply(t, Empty(), simple("ks"))
		t.Run(suffix, func(t *testing.T) { f(t, current(t, empty, changes...), suffix) })
		t.Run(suffix+" migrated", func(t *testing.T) { f(t, apply(t, empty, changes...), suffix) })
	}
}

func TestCompanionFollowsItsOwner(t *testing.T) {
	eachPair(t, func(t *testing.T, c *Catalog, suffix string) {
		was := c.Keyspaces["ks"].Tables.Get("t" + suffix)
		renamed := current(t, c, renaming("t", "u"))
		wantTables(t, renamed, "u", "u"+suffix)
		k := renamed.Keyspaces["ks"]
		if now := k.Companion(k.Tables.Get("u")); now == nil || now.ID != was.ID || now.PartOf != k.Tables.Get("u").ID || k.Owner(now) != k.Tables.Get("u") {
			t.Errorf("after RENAME the companion is %+v", now)
		}
		if now := current(t, c, on(TruncateTable, "t")).Keyspaces["ks"].Tables.Get(was.Name); now.Storage == was.Storage {
			t.Error("TRUNCATE left the companion's rows")
		}
		wantTables(t, current(t, c, on(DropTable, "t")))

		taken := current(t, c, tableWithLayout("u"+suffix, 7, []ColumnDef{pk("k", "int")}))
		if _, _, err := taken.Apply(new(renaming("t", "u")).WithCompanions(), 99); err == nil {
			t.Error("RENAME has left the companion behind")
		}
	})
}

func TestTruncateInTransactionIncludesCompanion(t *testing.T) {
	eachPair(t, func(t *testing.T, c *Catalog, suffix string) {
		steps, publish := truncation("d")
		steps = append(steps, draftStep("d", PrepareDraft, "d", "", publish), draftStep("d", CommitDraft, "d", ""))
		was, k := c.Keyspaces["ks"].Tables.Get("t"+suffix), current(t, c, steps...).Keyspaces["ks"]
		if now := k.Companion(k.Tables.Get("t")); now == nil || now.ID != was.ID || now.Storage == was.Storage {
			t.Errorf("after COMMIT the companion is %+v", now)
		}
	})
}

func TestGrantsOnCompanions(t *testing.T) {
	eachPair(t, func(t *testing.T, c *Catalog, suffix string) {
		c = play(t, c, roleChange(CreateRole, "ann"), grantOf(Grant, "ann", MaySelect, TableResource("ks", "t")))
		reads := func(c *Catalog, name string) bool {
			return c.Roles.Access("ann").May(MaySelect, TableResource("ks", name))
		}
		if !reads(current(t, c, renaming("t", "u")), "u"+suffix) || !reads(current(t, c, renaming("t"+suffix, "own")), "own") {
			t.Error("a RENAME has taken a permission away")
		}
		direct := play(t, c, grantOf(Grant, "ann", MaySelect, TableResource("ks", "t"+suffix)))
		if reads(current(t, direct, on(DropTable, "t"), tableWithLayout("t"+suffix, 7, []ColumnDef{pk("k", "int")})), "t"+suffix) {
			t.Error("a grant has outlived its table")
		}
	})
}

func TestUsersTableWithCompanionsName(t *testing.T) {
	for suffix, changes := range pairs {
		own := tableWithLayout("t"+suffix, 7, []ColumnDef{pk("k", "int")})
		for _, order := range [][]Change{{own, changes[0]}, {changes[0], own}} {
			before := current(t, Empty(), simple("ks"), order[0])
			c := current(t, before, order[1])
			if text := before.CompanionWarning(&order[1], c); !strings.Contains(text, "another table has it") {
				t.Errorf("%s: the warning is %q", suffix, text)
			}
			wantTables(t, current(t, c, renaming("t", "u")), own.Name, "u")
			wantTables(t, current(t, c, on(DropTable, "t")), own.Name)
			if was := c.Keyspaces["ks"].Tables.Get(own.Name); trie.Get(current(t, c, on(TruncateTable, "t")).byStorage, was.Storage) == nil {
				t.Errorf("%s: TRUNCATE has emptied the user's table", suffix)
			}
		}
	}
}

func TestLaterTableOfTheSameNameOwnsNothing(t *testing.T) {
	later := seriesTable(keptRollups)
	later.ID = [16]byte{77}
	c := current(t, Empty(), simple("ks"), seriesTable(keptRollups), rollupTable("9d"), alterSeries(`{"keep_rollup":"none"}`),
		on(DropTable, "t"), later)
	wantTables(t, current(t, c, on(DropTable, "t")), "t_1h")
	// A user hands the rollups to the later table by renaming them.
	wantTables(t, current(t, c, renaming("t_1h", "away"), renaming("away", "t_1h"), on(DropTable, "t")))
}

func TestSecondStatementsOfEarlierReleases(t *testing.T) {
	c := current(t, apply(t, Empty(), simple("ks")), pairs[ChunksSuffix]...)
	drops, renames := []Change{on(DropTable, "t"), on(DropTable, "t__chunks")}, []Change{renaming("t", "u"), renaming("t__chunks", "u__chunks")}
	for range 2 {
		wantTables(t, current(t, c, drops...))
		k := current(t, c, renames...).Keyspaces["ks"]
		if k.Companion(k.Tables.Get("u")) == nil {
			t.Error("the renamed bucket has no chunks")
		}
		slices.Reverse(drops)
		slices.Reverse(renames)
	}
	if text := c.CompanionWarning(&drops[1], current(t, c, drops[1])); !strings.Contains(text, "now lacks them") {
		t.Errorf("the warning is %q", text)
	}
	wantTables(t, apply(t, c, on(DropTable, "t")), "t__chunks") // an entry that an earlier release has written
}

func TestRollupTableKeepsItsKeyColumns(t *testing.T) {
	c := current(t, apply(t, Empty(), simple("ks")), pairs["_1h"]...)
	drop := on(AlterTable, "t_1h")
	drop.Dropped = []string{"at_count"}
	if err := c.CheckCompanionChange(&drop); err == nil {
		t.Error("the rollups would be hidden from queries")
	}
}

func TestMaskReachesRollupsOfRollups(t *testing.T) {
	hours, days := with(rollupTable("9d"), "series", `{"keep":"9d","rollup":"1d","keep_rollup":"90d"}`), rollupTable("90d")
	hours.Columns = append(hours.Columns, reg("v_max", "double"))
	days.Name, days.ID, days.Columns = "t_1h_1d", [16]byte{1, 2}, append(days.Columns, reg("v_max_max", "double"))
	c := current(t, Empty(), simple("ks"), seriesTable(keptRollups), hours, days)
	for _, mask := range []*Mask{{Function: "mask_default"}, nil} {
		alter := on(AlterTable, "t")
		alter.More = More{SetMask: true, Rules: []ColumnRules{{Column: "v", Type: "double", Rules: Rules{Mask: mask}}}}
		c = current(t, c, alter)
		if summary, _ := c.Keyspaces["ks"].Tables.Get(days.Name).Column("v_max_max"); (summary.Mask == nil) != (mask == nil) {
			t.Errorf("with the mask %v on the points, the rollups of rollups have %v", mask, summary.Mask)
		}
	}
}

func TestReplacingABucketAsInEarlierReleases(t *testing.T) {
	c := current(t, apply(t, Empty(), simple("ks")), slices.Concat(pairs[ChunksSuffix],
		[]Change{tableWithLayout("new", 3, BucketRecords), tableWithLayout("new__chunks", 4, BucketChunks)})...)
	c = current(t, c, on(DropTable, "t"), renaming("new", "t"))
	c = current(t, c, on(DropTable, "t__chunks"), renaming("new__chunks", "t__chunks"))
	if k := c.Keyspaces["ks"]; k.Companion(k.Tables.Get("t")) == nil || k.Companion(k.Tables.Get("t")).ID != [16]byte{4} {
		t.Fatal("the new bucket has lost its chunks")
	}
	wantTables(t, current(t, c, on(DropTable, "t__chunks"), on(DropTable, "t")))
}

func TestSummaryOfTheWrongTypeIsReportedAndMayBeDropped(t *testing.T) {
	hours := rollupTable("9d")
	hours.Columns = append(hours.Columns, reg("v_sum", "bigint"))
	c := current(t, Empty(), simple("ks"), seriesTable(keptRollups), hours)
	if tables := c.Keyspaces["ks"].Tables; (RollupPair{Source: tables.Get("t"), Rollups: tables.Get("t_1h")}).CheckTypes() == nil {
		t.Error("the bytes of a double would be stored as a bigint")
	}
	drop := on(AlterTable, "t_1h")
	drop.Dropped = []string{"v_sum"}
	if err := c.CheckCompanionChange(&drop); err != nil {
		t.Error(err)
	}
}

func TestRulesOnACompanionGetAWarning(t *testing.T) {
	c := current(t, apply(t, Empty(), simple("ks")), pairs["_1h"]...)
	for want, more := range map[string]More{
		"no points of t expire": {SetChecks: true, Rules: []ColumnRules{{Rules: Rules{Checks: []Check{{Of: Mandatory}}}}}},
		"queries of t":          {SetMask: true, Rules: []ColumnRules{{Rules: Rules{Mask: &Mask{Function: "mask_null"}}}}},
	} {
		alter := on(AlterTable, "t_1h")
		more.Rules[0].Column, more.Rules[0].Type = "at_count", "bigint"
		alter.More = more
		if text := c.CompanionWarning(&alter, current(t, c, alter)); !strings.Contains(text, want) {
			t.Errorf("the warning is %q, want %q", text, want)
		}
	}
}
