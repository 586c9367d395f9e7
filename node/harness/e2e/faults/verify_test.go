package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// changeCell gives one cell in a stopped node's files another value, and keeps its timestamp. The storage engine writes
// the files, so their checksums are valid.
func changeCell(t *testing.T, data string, table *schema.Table, key []byte, column string, value []byte) {
	e, err := storage.Open(core.Options{Dir: filepath.Join(data, "store"), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	err = e.SetTables(map[row.StorageID]core.TableKind{table.Storage: core.OnDisk, table.Log.Storage: core.OnDisk}, table.Log.Storage)
	page, errRead := e.Read(t.Context(), &storeapi.ReadSpec{Storage: table.Storage, Token: vnodes.PartitionToken(key), Key: key}, nil)
	partitions, _, errPage := row.PageMutations(table.Storage, page)
	if err := errors.Join(err, errRead, errPage); err != nil || len(partitions) != 1 {
		t.Fatalf("%d partitions: %v", len(partitions), err)
	}
	c, _ := table.Column(column)
	cell, _ := row.View(partitions[0].Rows[0].Fragment).Find(c.ID)
	cell.Value = value
	var b row.Builder
	b.Add(cell)
	partitions[0].Rows[0].Fragment = b.Append(nil)
	done := make(chan error, 1)
	e.Apply(partitions, func(err error) { done <- err })
	if err := errors.Join(<-done, e.CompactTable(t.Context(), table.Storage), e.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestVerifyNamesACellThatWasChangedOnDisk(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 3, map[string]string{"anti-entropy-grace": "1h"})
	e2e.Start(t, c, c.Nodes...)
	a, victim := c.Nodes[0], c.Nodes[2]
	e2e.Exec(t, e2e.Dial(t, a), "CREATE KEYSPACE bank WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE bank.accounts (id int PRIMARY KEY, owner text, balance int) WITH cdc = {'enabled': true, 'streams': 2}")
	for id := range 10 {
		e2e.Ask(t, a, consistency.All, fmt.Sprintf("INSERT INTO bank.accounts (id, owner, balance) VALUES (%d, 'ann', 100)", id))
	}
	digest := filepath.Join(t.TempDir(), "digest.json")
	err := os.WriteFile(digest, []byte(e2e.Operate(t, 0, `(?s)\{.*\}`, "changes", "digest", e2e.HostFlag(a))), 0o600)
	var stored api.StoredCatalog
	errGet := a.GetJSON(t.Context(), "/v1/restore/catalog", &stored)
	catalog, errDecode := schema.DecodeCatalog(stored.Catalog)
	if err := errors.Join(err, errGet, errDecode); err != nil {
		t.Fatal(err)
	}
	e2e.Operate(t, 0, "30 rows on 3 nodes", "verify", "--digest", digest, e2e.HostFlag(a))

	e2e.Kill(t, victim)
	data := filepath.Join(victim.Dir, "data")
	changeCell(t, data, catalog.Keyspaces["bank"].Tables.Get("accounts"), []byte{0, 0, 0, 7}, "balance", []byte{0, 1, 0, 0})
	e2e.Operate(t, 0, ": 0 damaged", "scrub", "--data", data)
	e2e.Start(t, c, victim)
	named := regexp.QuoteMeta("CHANGED bank.accounts WHERE id = 7: balance on "+victim.Address) + "\n1 finding "
	t.Log(e2e.Operate(t, 3, "(?s).*"+named+".*", "verify", "--digest", digest, e2e.HostFlag(a)))
}
