package schema

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestRevisionsAreBounded(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := &Catalog{Keyspaces: map[string]*Keyspace{}}
	apply := func(at int64, ch Change) *Recovery {
		t.Helper()
		ch.More.Recovery = &RecoveryChange{Time: at}
		if ch.Op == CreateKeyspace {
			ch.Class, ch.Replication, ch.More.Recovery.Enable = simpleStrategy, map[string]string{factorOption: "1"}, new(true)
		}
		next, _, err := c.Apply(&ch, c.Epoch+1)
		if err == nil {
			c, err = DecodeCatalog(next.Append(nil))
		}
		if err != nil || ch.Version() != 13 {
			t.Fatal(err, ch.Version())
		}
		return c.RecoveryOf("ks")
	}
	comment := func(at int64) map[string]string {
		return map[string]string{"comment": strings.Repeat("x", 50_000+int(at))}
	}
	apply(1, Change{Op: CreateKeyspace, Keyspace: "ks"})
	r := apply(2, Change{Op: CreateTable, Keyspace: "ks", Name: "t", Columns: []ColumnDef{{Name: "k", Type: "int"}}})
	for at := int64(3); at <= 30; at++ {
		r = apply(at, Change{Op: AlterTable, Keyspace: "ks", Name: "t", Options: comment(at)})
	}
	if r.Bytes() > maxRevisionBytes || r.Since != 10 {
		t.Fatalf("%d bytes since %d", r.Bytes(), r.Since)
	}
	for at := r.Since; at <= 30; at++ {
		if then, err := c.DatabaseAt("ks", at); err != nil || then["ks"].Tables.Get("t").Options.Comment != comment(at)["comment"] {
			t.Errorf("wrong definition at %d: %v", at, err)
		}
	}
	if r = apply(31+defaultLogTTL*1e6, Change{Op: CreateKeyspace, Keyspace: "other"}); r.Bytes() != 0 || r.Since != 30 {
		t.Errorf("a day later, there are %d bytes since %d", r.Bytes(), r.Since)
	}
}

func TestSettledTimes(t *testing.T) {
	r := Recovery{Since: 1, Committing: true, Revisions: []Revision{
		{Until: 10}, {Until: 20, Committing: true}, {Until: 30, Committing: true}, {Until: 40},
	}}
	for at, want := range map[int64]int64{5: 5, 9: 9, 10: 9, 29: 9, 30: 30, 39: 39, 40: 39, 99: 39} {
		if got := r.Settled(at); got != want {
			t.Errorf("Settled(%d) = %d, want %d", at, got, want)
		}
	}
}
