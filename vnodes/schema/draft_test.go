package schema

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func draftStep(id string, step DraftStep, keyspace, name string, changes ...Change) Change {
	ch := Change{Op: ChangeDraft, Keyspace: keyspace, Name: name, More: More{Draft: &DraftChange{Step: step, ID: id}}}
	for _, pending := range changes {
		ch.More.Draft.Changes = append(ch.More.Draft.Changes, pending.Append(nil))
	}
	return ch
}

func beginStep(id, keyspace string) Change {
	ch := simple(keyspace)
	ch.Op, ch.More.Draft = ChangeDraft, &DraftChange{Step: BeginDraft, ID: id, Owner: vnodes.HostID{1}}
	return ch
}

// truncation returns the steps that stage a TRUNCATE of ks.t, and the change that waits for COMMIT.
func truncation(id string) (steps []Change, publish Change) {
	lock, stage := draftStep(id, LockTables, "ks", ""), draftStep(id, StageEmptyCopy, "ks", "t")
	publish = draftStep(id, PublishTables, "ks", "t")
	lock.More.Draft.Tables, publish.ID = []row.StorageID{1}, table().ID
	stage.More.Draft.Staging, publish.More.Draft.Staging = id+"_1", id+"_1"
	return []Change{beginStep(id, id), lock, beginStep(id, id+"_1"), stage}, publish
}

func TestDraftBytes(t *testing.T) {
	before := apply(t, Empty(), simple("ks"), table(pk("k", "int")))
	steps, publish := truncation("d")
	c, all := before, []byte(nil)
	for _, ch := range append(steps, draftStep("d", PrepareDraft, "d", "", publish), draftStep("d", CommitDraft, "d", "")) {
		read, err := DecodeChange(ch.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		next := apply(t, c, *read)
		if c, err = DecodeCatalog(next.Append(nil)); err != nil || c.Digest != next.Digest {
			t.Fatalf("the catalog after step %d: %v", ch.More.Draft.Step, err)
		}
		if len(c.Public().Keyspaces) != 1 {
			t.Errorf("after step %d, clients see %d keyspaces", ch.More.Draft.Step, len(c.Public().Keyspaces))
		}
		all = c.Append(ch.Append(all))
	}
	was, now := before.Keyspaces["ks"].Tables.Get("t"), c.Keyspaces["ks"].Tables.Get("t")
	if now.ID != was.ID || now.Storage == was.Storage || c.version() != before.version() {
		t.Errorf("COMMIT left the table %x in storage %d, and a catalog of version %d", now.ID, now.Storage, c.version())
	}
	if sum := fmt.Sprintf("%x", sha256.Sum256(all)); sum != "71caf2d639bda772c380bd2459bb650d15e4752b82f3328cc101436a138f476f" {
		t.Errorf("stored bytes have changed, to %s: that takes a new version", sum)
	}
}

func TestRunningQueriesIgnoreOnlyNewColumns(t *testing.T) {
	of := func(c *Catalog) *Table { return c.Keyspaces["ks"].Tables.Get("t") }
	first := apply(t, Empty(), simple("ks"), table(pk("k", "int")))
	added := apply(t, first, Change{Op: AlterTable, Keyspace: "ks", Name: "t", Columns: []ColumnDef{{Name: "v", Type: "int", Kind: Regular}}})
	dropped := apply(t, added, Change{Op: AlterTable, Keyspace: "ks", Name: "t", Dropped: []string{"v"}})
	if !of(added).ReadsLike(of(first)) || of(dropped).ReadsLike(of(added)) {
		t.Error("adding a column must not end a query, and dropping one must")
	}
}

func TestDraftExcludesWhatWouldBreakIt(t *testing.T) {
	steps, publish := truncation("d")
	open := apply(t, apply(t, Empty(), simple("ks"), table(pk("k", "int"))), steps...)
	storage := open.Keyspaces["ks"].Tables.Get("t").Storage
	ended := apply(t, open, draftStep("d", EndDraft, "d", ""))
	if open.LockOf(storage) != "d" || ended.LockOf(storage) != "" || len(ended.Keyspaces) != 1 {
		t.Errorf("the lock is %q, and after the end %q", open.LockOf(storage), ended.LockOf(storage))
	}
	prepared := apply(t, open, draftStep("d", PrepareDraft, "d", "", publish))
	if apply(t, prepared, draftStep("d", EndDraft, "d", "")).Draft("d") == nil {
		t.Error("a node that saw the draft open has removed it after it was prepared")
	}

	if len(open.RolledBack().Keyspaces) != 1 || !open.Keyspaces["ks"].Tables.Get("t").ReadsLike(ended.Keyspaces["ks"].Tables.Get("t")) {
		t.Error("the draft shows after a rollback")
	}

	other, _ := truncation("e")
	drop := Change{Op: DropTable, Keyspace: "ks", Name: "t"}
	late := draftStep("d", CommitDraft, "d", "", drop)
	late.More.Draft.Owner = vnodes.HostID{1}
	for name, c := range map[string]struct {
		catalog *Catalog
		change  Change
	}{
		"a second lock":                 {apply(t, open, other[0]), other[1]},
		"DROP beside a prepared draft":  {prepared, drop},
		"COMMIT after the lock is gone": {ended, late},
	} {
		if _, _, err := c.catalog.Apply(&c.change, c.catalog.Epoch+1); err == nil {
			t.Errorf("%s was applied", name)
		}
	}
}

func TestDraftCommitsOnlyWithTheEnumThatItExpects(t *testing.T) {
	enum := func(labels ...string) Change {
		return Change{Op: CreateType, Keyspace: "ks", Name: "e", More: More{Replace: len(labels) > 1, SQL: &SQLChange{Enum: &EnumChange{labels}}}}
	}
	column := table(pk("k", "text"))
	column.SQL().Columns = []ColumnDeclaration{{Column: "k", Declaration: Declaration{SQLType: "enum e('a')"}}}
	before := apply(t, Empty(), simple("ks"), enum("a"), beginStep("d", "d"))
	pending := []Change{*before.ExpectEnum("ks", "e", false), enum("a", "b"), *apply(t, before, enum("a", "b")).ExpectEnum("ks", "e", true)}
	commit, prepare := draftStep("d", CommitDraft, "d", "", pending...), draftStep("d", PrepareDraft, "d", "", pending...)
	if apply(t, before, commit); commit.Version() != 13 {
		t.Errorf("older releases would get the step in a change of version %d", commit.Version())
	}
	column.SQL().Expects = []EncodedChange{pending[0].Append(nil)}
	if _, _, err := apply(t, before, commit).Apply(&column, 99); err == nil || column.Version() != 13 {
		t.Errorf("a column with the old labels, of version %d, gets %v", column.Version(), err)
	}
	for i, other := range []Change{enum("a", "c"), column} {
		if _, _, err := apply(t, before, other).Apply(&commit, 99); err == nil {
			t.Errorf("the draft commits after change %d", i)
		}
		if _, _, err := apply(t, before, prepare).Apply(&other, 99); err == nil {
			t.Errorf("change %d gets past the prepared draft", i)
		}
	}
}

func TestAQueryOutlivesAStageOfAnIndexBuild(t *testing.T) {
	with := func(x Index) *Table { return &Table{Indexes: Indexes{&x}} }
	building := with(Index{Storage: 1, Building: true})
	if !with(Index{Storage: 1}).ReadsLike(building) || with(Index{Storage: 2}).ReadsLike(building) {
		t.Error("a query must go on exactly if the index has kept its entries")
	}
}
