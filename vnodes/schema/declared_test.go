package schema

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func withSQL(ch Change, sql SQLChange) Change {
	ch.More.SQL = &sql
	return ch
}

func alterT(sql SQLChange) Change {
	return withSQL(Change{Op: AlterTable, Keyspace: "ks", Name: "t"}, sql)
}

func TestDeclarationsAreStored(t *testing.T) {
	add := Change{Op: AlterTable, Keyspace: "ks", Name: "t", Columns: []ColumnDef{reg("a", "int")}}
	rename := alterT(SQLChange{RenameAny: true})
	rename.Renamed = [][2]string{{"b", "c"}}
	c, all := Empty(), []byte(nil)
	for _, ch := range []Change{
		withSQL(simple("ks"), SQLChange{Schema: true}),
		withSQL(table(reg("z", "text"), pk("k", "uuid"), reg("b", "int")), SQLChange{Columns: []ColumnDeclaration{
			{Column: "z", Declaration: Declaration{SQLType: "character varying(3)", Comment: "it's"}}, {Column: "k", Declaration: Declaration{Default: "uuid()", Hidden: true}},
		}}),
		add, {Op: CreateIndex, Keyspace: "ks", Name: "t", Index: IndexDef{Column: "b"}}, rename,
		alterT(SQLChange{Edits: []ColumnEdit{{Column: "a", Type: "int", Default: new("7"), NotNull: new(true)}}}),
		alterT(SQLChange{RenameTo: "u", ReadOnly: new(true)}),
	} {
		read, err := DecodeChange(ch.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		next := apply(t, c, *read)
		if c, err = DecodeCatalog(next.Append(nil)); err != nil || c.Digest != next.Digest {
			t.Fatalf("the catalog after %+v: %v", ch, err)
		}
		all = c.Append(ch.Append(all))
	}
	u, _ := c.Table("ks", "u")
	if got := names(u.Star()); got != "z, c, a" || !u.ReadOnly || !u.SQL || u.Indexes[0].Column != "c" {
		t.Errorf("* is %s in %+v", got, u)
	}
	want := `CREATE TABLE ks.u (
    z text SQL TYPE 'character varying(3)' COMMENT 'it''s',
    k uuid HIDDEN DEFAULT uuid() PRIMARY KEY,
    c int,
    a int DEFAULT 7 CHECK NOT NULL
)`
	if got := u.Create(false); !strings.HasPrefix(got, want) {
		t.Errorf("got %s", got)
	}
	if sum := fmt.Sprintf("%x", sha256.Sum256(all)); sum != "4486acd73968b70706ca23702a583b4a53752b1717e1972f2a4df476b134368e" {
		t.Errorf("stored bytes have changed, to %s: that takes a new version", sum)
	}
}

func TestCQLTablesKeepCassandrasOrder(t *testing.T) {
	made := table(reg("z", "int"), pk("k", "int"), reg("b", "int"))
	add := Change{Op: AlterTable, Keyspace: "ks", Name: "t", Columns: []ColumnDef{reg("a", "int")}}
	old, ordered := apply(t, Empty(), simple("ks"), made, add), apply(t, Empty(), simple("ks"), withSQL(made, SQLChange{}), add)
	a, b := old.Keyspaces["ks"].Tables.Get("t"), ordered.Keyspaces["ks"].Tables.Get("t")
	if old.version() != 1 || names(a.Declared()) != "k, a, b, z" {
		t.Errorf("a change of an older release gave catalog version %d and the order %s", old.version(), names(a.Declared()))
	}
	if names(b.Declared()) != "z, k, b, a" || names(b.Star()) != "k, a, b, z" || a.Create(true) != b.Create(true) {
		t.Errorf("declared %s, * is %s, described as %s", names(b.Declared()), names(b.Star()), b.Create(true))
	}
}

func TestRenamedTableKeepsItsPermissions(t *testing.T) {
	made := table(pk("k", "int"))
	made.Owner = "ann"
	c := apply(t, Empty(), Change{Op: CreateRole, Name: "ann"}, simple("ks"), made, alterT(SQLChange{RenameTo: "u"}))
	if granted := c.Roles.byName["ann"].Granted; len(granted) != 1 || granted["data/ks/u"] == 0 {
		t.Errorf("granted: %v", granted)
	}
}

func TestFit(t *testing.T) {
	for _, c := range []struct {
		stored            *types.Type
		declared, in, out string
		err               error
	}{
		{types.VarcharType, "character varying(2)", "äö  ", "äö", nil},
		{types.VarcharType, "character varying(2)", "äöü", "", ErrTooLong},
		{types.DecimalType, "numeric(4,2)", "-1.005", "-1.01", nil},
		{types.DecimalType, "numeric(4,2)", "7", "7.00", nil},
		{types.DecimalType, "numeric(4,2)", "0.005", "0.01", nil},
		{types.DecimalType, "numeric(4,2)", "99.995", "", ErrOverflow},
		{types.DecimalType, "numeric(4,2)", "1e99999", "", ErrOverflow},
		{types.DecimalType, "numeric(4,2)", "1e-99999", "0.00", nil},
		{types.DecimalType, "numeric(3)", "999.4", "999", nil},
		{types.TimestampType, "timestamp(0) with time zone", "2024-01-01 00:00:00.5Z", "2024-01-01 00:00:01Z", nil},
	} {
		column := &Column{Type: c.stored, Declaration: Declaration{SQLType: c.declared}}
		in, err := c.stored.ParseText(c.in)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := c.stored.ParseText(c.out)
		if got, err := column.Fit(in); !errors.Is(err, c.err) || err == nil && string(got) != string(want) {
			t.Errorf("%s as %s: %x, %v", c.in, c.declared, got, err)
		}
	}
}
