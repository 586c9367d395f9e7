package integration

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

const createItems = `CREATE TABLE kinds (id int PRIMARY KEY); INSERT INTO kinds SELECT generate_series(0, 299);
	CREATE TABLE items (id int PRIMARY KEY, code int, kind bigint);
	INSERT INTO items SELECT g, g, g % 300 FROM generate_series(1, 600) g`

// afterEachPage has builds and validations call a function between scanning a page and writing for it.
func afterEachPage(t *testing.T, do func() error) {
	disable, err := fault.Enable("constraints/page-scanned", do)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(disable)
}

func TestABuildBesideWriters(t *testing.T) {
	e := startShop(t).Nodes[0].Engine()
	c, other := connect(t, e, "shop"), connect(t, e, "shop")
	c.must("CREATE TABLE items (id int PRIMARY KEY, code int); INSERT INTO items SELECT g, g FROM generate_series(1, 20) g")
	pending := make(chan []string, 1)
	afterEachPage(t, func() error {
		for len(pending) > 0 {
			for _, text := range <-pending {
				if _, err := other.run(text); err != nil || other.Finish(t.Context()) != nil {
					t.Errorf("%s has failed: %v", text, err)
				}
			}
		}
		return nil
	})
	const create = "CREATE UNIQUE INDEX CONCURRENTLY ON items (code)"
	pending <- []string{"INSERT INTO items VALUES (21, 7)"} // Row 7 has no claim yet.
	c.want(create, "23505")
	pending <- []string{
		"DELETE FROM items WHERE id IN (3, 21)", "INSERT INTO items VALUES (22, 3), (23, 23)",
		"BEGIN", "UPDATE items SET code = code WHERE id < 10",
	}
	c.must(create)
	other.must("COMMIT")
	c.must("INSERT INTO items SELECT -id, code FROM items ON CONFLICT DO NOTHING")
	c.want("SELECT count(*)::text FROM items", "21")
}

func TestAForeignKeyActsBeforeItsReferencesAreBuilt(t *testing.T) {
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must(createItems)
	var stalled atomic.Bool
	stalled.Store(true)
	afterEachPage(t, func() error {
		if stalled.Load() {
			return errors.New("the build is stalled")
		}
		return nil
	})
	c.must(`INSERT INTO items VALUES (0, 0, -1);
		BEGIN; ALTER TABLE items ADD CONSTRAINT f FOREIGN KEY (kind) REFERENCES kinds ON DELETE CASCADE NOT VALID;
		DELETE FROM kinds WHERE id = 1; COMMIT; DELETE FROM kinds WHERE id IN (2, 3)`)
	c.want("UPDATE kinds SET id = -4 WHERE id = 4", "23503")
	c.must("CREATE INDEX ON items (kind DESC, code); DELETE FROM kinds WHERE id IN (5, 6)")
	c.want("SELECT count(*)::text FROM items", "591")
	// The entries of these children arrive after the transaction has removed them.
	c.must("BEGIN; DELETE FROM items WHERE id = 7; UPDATE items SET kind = 8 WHERE id = 307; DELETE FROM kinds WHERE id = 7; COMMIT")
	stalled.Store(false)
	c.want("ALTER TABLE items VALIDATE CONSTRAINT f", "23503")
	c.must("DELETE FROM items WHERE id = 0; ALTER TABLE items VALIDATE CONSTRAINT f; DELETE FROM kinds WHERE id < 20")
	c.want("SELECT count(*)::text FROM items", "560")
}

func TestBuildsAreBulkWork(t *testing.T) {
	cluster := startShop(t)
	c := connect(t, cluster.Nodes[0].Engine(), "shop")
	c.must(createItems)
	var pages atomic.Int64
	afterEachPage(t, func() error {
		pages.Add(1)
		return nil
	})
	reads := func() (n int) {
		if _, err := fmt.Sscanf(readsOf(t, cluster), "nodedb_coordinator_reads_total %d", &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, step := range []struct {
		script string
		pages  int64
	}{
		{"CREATE UNIQUE INDEX CONCURRENTLY u ON items (code)", 2},
		{"BEGIN; CREATE UNIQUE INDEX ON items (kind, code); COMMIT", 2},
		{"ALTER TABLE items ADD FOREIGN KEY (kind) REFERENCES kinds", 3},
		{"ALTER TABLE items ADD UNIQUE USING INDEX u", 0},
		{"ALTER TABLE items ADD other int REFERENCES kinds", 0},
	} {
		before := reads()
		c.must(step.script)
		if scanned, read := pages.Swap(0), reads()-before; scanned != step.pages || read > 20 {
			t.Errorf("%s: %d pages and %d reads, want %d pages and few reads", step.script, scanned, read, step.pages)
		}
	}
	c.want("SELECT contype::text FROM pg_constraint WHERE conname = 'u'", "u")
}
