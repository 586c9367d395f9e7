package migrate

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/session"
)

func TestSnapshotReplacesNoOtherElementsOfAList(t *testing.T) {
	db := nodetest.Start(t)
	options := Options{To: session.Options{Hosts: db.Hosts()}, Only: []string{"formats.wide"}}
	imports := func() error {
		_, err := RunFolder(t.Context(), options, "../sstable/testdata/da.snapshot")
		return err
	}
	for range 2 {
		if err := imports(); err != nil {
			t.Fatal(err)
		}
	}
	const row = " WHERE a = 1 AND b = 'b' AND c = 3"
	db.Exec("UPDATE formats.wide SET l = l + [8]" + row)
	if err := imports(); err != nil {
		t.Fatalf("the table has all elements of the files: %v", err)
	}
	db.Exec("DELETE l[2] FROM formats.wide" + row)
	db.Exec("UPDATE formats.wide USING TIMESTAMP 1790000000000003 SET l = l + [9]" + row) // as from another node's files
	if err := imports(); err == nil || !strings.Contains(err.Error(), "cannot be merged") {
		t.Errorf("got %v, want a refusal", err)
	}
	db.Exec("DELETE l[2] FROM formats.wide" + row) // fails unless the element is still there
}

func TestIndexesWithTextOptionsAreCreatedFirst(t *testing.T) {
	const table, exact = "CREATE TABLE ks.t (k int PRIMARY KEY, v text)", "CREATE INDEX a ON ks.t (v)"
	const folded = "CREATE CUSTOM INDEX b ON ks.t (v) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}"
	got := inCreationOrder([]string{table, exact, folded})
	if !slices.Equal(got, []string{table, folded, exact}) {
		t.Errorf("got %q", got)
	}
}
