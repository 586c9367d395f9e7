package schema

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/types"
)

func onT(op Op, txn *TxnChange, options ...string) Change {
	ch := Change{Op: op, Keyspace: "ks", Name: "t", More: More{Txn: txn}}
	if len(options) > 0 {
		ch = with(ch, options...)
	}
	return ch
}

func uniqueOn(columns ...string) Change {
	return onT(CreateIndex, &TxnChange{Unique: []UniqueDef{{Columns: columns}}})
}

// afterCodec applies changes as other nodes do, through their bytes, and returns the table ks.t.
func afterCodec(t *testing.T, c *Catalog, changes ...Change) (*Catalog, *Table) {
	t.Helper()
	for _, ch := range changes {
		decoded, err := DecodeChange(ch.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		if c, err = DecodeCatalog(apply(t, c, *decoded).Append(nil)); err != nil {
			t.Fatal(err)
		}
	}
	return c, c.Keyspaces["ks"].Tables.Get("t")
}

func TestTransactionalModeMigrates(t *testing.T) {
	on, off := onT(AlterTable, nil, OptionTransactionalMode, "FULL"), onT(AlterTable, nil, OptionTransactionalMode, "off")
	c, first := afterCodec(t, Empty(), simple("ks"), table(pk("k", "int"), reg("a", "int")), on)
	if !first.Options.SerialReads() || first.MigratingSince != c.Epoch || on.Version() != 9 || c.Append(nil)[0] != 10 {
		t.Fatalf("after switching on: %+v", first)
	}
	late := onT(AlterTable, &TxnChange{Migrated: first.MigratingSince})
	c, second := afterCodec(t, c, off, on, late)
	if second.MigratingSince == 0 {
		t.Fatal("the report of an earlier migration ended a later one")
	}
	_, done := afterCodec(t, c, onT(AlterTable, &TxnChange{Migrated: second.MigratingSince}))
	if done.MigratingSince != 0 || !strings.Contains(done.Create(false), "transactional_mode = 'full'") {
		t.Fatalf("after the migration: %+v", done)
	}
}

func TestUniqueIndexLifecycle(t *testing.T) {
	create := with(table(pk("k", "int"), reg("a", "decimal"), reg("b", "text")), OptionTransactionalMode, ModeMixedReads)
	c, tb := afterCodec(t, Empty(), simple("ks"), create, uniqueOn("a", "b"))
	x := tb.Indexes.Unique()[0]
	if got, want := x.Create(tb), "CREATE UNIQUE INDEX t_a_b_idx ON ks.t (a, b);"; got != want || x.Unique.Stage != UniqueDraining {
		t.Fatalf("%s at stage %d, want %s", got, x.Unique.Stage, want)
	}
	if len(c.Stored()) != 2 || c.Placed(new(vnodes.Ring))[0].Tables.Len() != 2 || c.Keyspaces["ks"].Tables.Len() != 1 {
		t.Fatal("the claims must be stored and placed, and not be among the keyspace's tables")
	}
	key := func(number string) []byte {
		v, _ := types.DecimalType.ParseText(number)
		return x.ClaimKey(tb, [][]byte{v, []byte("b")})
	}
	if !bytes.Equal(key("1.0"), key("1.00")) || bytes.Equal(key("1.0"), key("1.1")) {
		t.Error("claims must be equal exactly if their values are")
	}
	report := func(stage UniqueStage) Change {
		return onT(AlterTable, &TxnChange{Advance: &UniqueProgress{x.Unique.Claims, stage}})
	}
	if _, failed := afterCodec(t, c, report(UniqueFailed)); len(failed.Indexes) != 0 {
		t.Error("a failed index stayed")
	}
	if _, ready := afterCodec(t, c, report(UniqueReady), report(UniqueFailed)); len(ready.Indexes) != 1 {
		t.Error("a late report dropped a finished index")
	}
	_, emptied := afterCodec(t, c, onT(TruncateTable, nil), report(UniqueFailed))
	if u := emptied.Indexes.Unique()[0].Unique; u.Claims == x.Unique.Claims || u.Stage != UniqueReady {
		t.Errorf("after TRUNCATE: %+v", u)
	}
	drop := onT(AlterTable, nil)
	drop.Dropped = []string{"b"}
	for want, ch := range map[string]Change{
		"must stay transactional":     onT(AlterTable, nil, OptionTransactionalMode, "off"),
		"dependent secondary indexes": drop,
		"appears twice":               uniqueOn("a", "a"),
		"Undefined column":            uniqueOn("z"),
	} {
		if _, _, err := c.Apply(&ch, c.Epoch+1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestTablesThatCannotBeTransactional(t *testing.T) {
	c := apply(t, Empty(), simple("ks"))
	plain := table(pk("k", "int"), reg("a", "int"))
	for want, ch := range map[string]Change{
		"counter tables":        with(table(pk("k", "int"), reg("n", "counter")), OptionTransactionalMode, ModeFull),
		"memory tables":         with(plain, OptionTransactionalMode, ModeFull, "memory", "true"),
		"replicated everywhere": with(plain, OptionTransactionalMode, ModeFull, "replicated", "everywhere"),
		"series":                with(table(pk("k", "int"), timeColumn("timestamp"), reg("a", "int")), OptionTransactionalMode, ModeFull, "series", "{}"),
		"expected 'off'":        with(plain, OptionTransactionalMode, "unsafe"),
	} {
		if _, _, err := c.Apply(&ch, c.Epoch+1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
