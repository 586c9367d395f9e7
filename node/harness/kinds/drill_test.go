package kinds

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The roles of the drill. writerRole has its grants through the role writers. readerRole has SELECT and sees masks.
// guestRole has no grant.
const (
	writerRole = "writer"
	readerRole = "reader"
)

// TestDisasterDrill backs up a cluster of three nodes while a role writes to every kind of table, and destroys it.
// It restores the backup to two nodes, and the backup with the archived logs to one node, as of a time.
func TestDisasterDrill(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	source := startDatabase(t, 3)
	tables := setUpDrill(t, source)
	backups := filepath.Join(t.TempDir(), "backups")

	load := startLoad(t, source, tables)
	var backup, target period
	load.awaitRound(t)
	backup.from = time.Now()
	must(t, run([]string{"backup", source.host(), backups}))
	backup.to = time.Now()
	load.awaitRound(t)
	target.from = time.Now()
	target.to = target.from
	load.awaitRound(t)
	must(t, run([]string{"backup", "--log-only", source.host(), backups}))
	must(t, load.stop())
	original := source.catalog(t)
	source.destroy(t)
	must(t, run([]string{"backup", "verify", backups}))

	restore := func(t *testing.T, nodes int, logged period, flags ...string) {
		d := startDatabase(t, nodes)
		_, err := nodedb(slices.Concat([]string{"restore", "--roles", d.host()}, flags, []string{backups})...)
		must(t, err)
		restored := d.catalog(t)
		writer, reader, guest := d.login(t, writerRole, nodes-1), d.login(t, readerRole, 0), d.login(t, guestRole, 0)
		for _, tb := range tables {
			t.Run(tb.tableName, func(t *testing.T) {
				checkDefinition(t, tb, original, restored)
				cut := backup
				if own, _ := tb.in(t, original); own.Log != nil {
					cut = logged
				}
				found := load.recordsAt(t, writer, tb, cut)
				if tb.allows(schema.FeatureBackup, original) != nil {
					clear(found.records)
				}
				must(t, found.compareAndAdd(writer))
				must(t, found.compareAndAdd(d.admin)) // through another node, which has its own block of a sequence
				checkMasked(t, d, reader, found)
				checkDenied(t, d, guest, found)
			})
		}
	}
	var restores sync.WaitGroup
	restores.Go(func() { t.Run("whole", func(t *testing.T) { restore(t, 2, backup) }) })
	restores.Go(func() {
		t.Run("to a time", func(t *testing.T) {
			restore(t, 1, target, "--unlogged-from-backup", "--to="+target.from.UTC().Format(time.RFC3339Nano))
		})
	})
	restores.Wait()
}

// setUpDrill creates a table of each fixture, and a second one with a change log if the rules allow that.
// Each table has a mask and grants.
func setUpDrill(t *testing.T, d *database) []*table {
	d.createKeyspaces(t, "a")
	d.createKeyspaces(t, "b")
	for _, statement := range []string{
		createRole(writerRole), createRole(readerRole), createRole(guestRole), "CREATE ROLE writers", "GRANT writers TO " + writerRole,
	} {
		must(t, d.admin.cql(statement))
	}
	tables := newTables(chosenFixtures(), "a")
	must(t, forEach(tables, func(tb *table) error { return tb.createAndFill(d.admin) }))
	var logged []*table
	catalog := d.catalog(t)
	for _, tb := range tables {
		if own, _ := tb.in(t, catalog); own.Log == nil && own.Supports(schema.TraitChangeLog) == nil {
			logged = append(logged, newTable(tb.fixture, "b"))
		}
	}
	must(t, forEach(logged, func(tb *table) error { return tb.createAndFill(d.admin) }))
	catalog = d.catalog(t)
	must(t, forEach(logged, func(tb *table) error { return tb.logFamily(d.admin, catalog) }))
	tables = append(tables, logged...)
	must(t, forEach(tables, func(tb *table) error {
		return errors.Join(d.admin.cql(tb.format(maskStatement)),
			d.admin.cql(tb.format("GRANT SELECT, MODIFY, UNMASK ON {table} TO writers")),
			d.admin.cql(tb.format("GRANT SELECT ON {table} TO "+readerRole)))
	}))
	return tables
}

// A period is one in which a write or a backup took effect.
type period struct{ from, to time.Time }

// load adds records to all tables in rounds, through all nodes in turn. Every write has to succeed.
type load struct {
	// rounds gets a value after each round, if somebody waits for it. It is closed when the load ends.
	rounds chan struct{}
	stop   func() error
	// written has the period of each record that the load has added. Read it after stop.
	written map[*table]map[int]period
}

func startLoad(t *testing.T, d *database, tables []*table) *load {
	l := &load{rounds: make(chan struct{}), written: map[*table]map[int]period{}}
	for _, tb := range tables {
		l.written[tb] = map[int]period{}
	}
	var clients []*client
	for i := range d.Nodes {
		clients = append(clients, d.login(t, writerRole, i))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running errgroup.Group
	running.Go(func() error {
		defer close(l.rounds)
		for round := 0; ctx.Err() == nil; round++ {
			for _, tb := range tables {
				sent := time.Now()
				if err := tb.add(clients[round%len(clients)]); err != nil {
					return fmt.Errorf("%s: %w", tb, err)
				}
				l.written[tb][tb.next-1] = period{sent, time.Now()}
			}
			select {
			case l.rounds <- struct{}{}:
			default:
			}
		}
		return nil
	})
	l.stop = func() error {
		cancel()
		return running.Wait()
	}
	t.Cleanup(func() { _ = l.stop() }) // the test has reported the error, or has failed before
	return l
}

// awaitRound returns once each table has got a write that began after the call.
func (l *load) awaitRound(t *testing.T) {
	t.Helper()
	for range 2 {
		if _, running := <-l.rounds; !running {
			t.Fatal(l.stop())
		}
	}
}

// recordsAt returns a table with the records that a restore should have: all that were acknowledged before the cut,
// none that were sent after it, and those in between of which the client finds a part.
func (l *load) recordsAt(t *testing.T, c *client, tb *table, cut period) *table {
	t.Helper()
	lines, err := tb.read(c, tb)
	must(t, err)
	found := tb.clone()
	for record, write := range l.written[tb] {
		present := slices.ContainsFunc(tb.records[record], func(line string) bool { return slices.Contains(lines, line) })
		if write.from.After(cut.to) || !write.to.Before(cut.from) && !present {
			delete(found.records, record)
		}
	}
	return found
}
