package kinds

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the steps that run commands. They name only owners, and never a companion.

func now() string { return time.Now().UTC().Format(time.RFC3339Nano) }

func (r *round) backups() string { return filepath.Join(r.dir, "backups") }

// save notes the state that the operation should bring back.
func save(tables []*table) {
	at := now()
	for _, tb := range tables {
		tb.saved, tb.savedAt = maps.Clone(tb.records), at
	}
}

// change adds a record, and overwrites and removes others.
func (tb *table) change(c *client) error {
	if err := tb.add(c); err != nil || tb.appendOnly {
		return err
	}
	delete(tb.records, smallRecord)
	return errors.Join(tb.write(c, largeRecord, 2), tb.remove(c, tb, smallRecord))
}

func saveAndChange(r *round, tables []*table) error {
	save(tables)
	return forEach(tables, func(tb *table) error { return tb.change(r.admin) })
}

func backUp(r *round, tables []*table) error {
	save(tables)
	return r.takeSnapshots(withNames(tables, "backup", r.source.host(), r.backups()))
}

func verifyAndRestore(r *round, tables []*table) error {
	return run(withNames(tables, "backup", "verify", r.backups()), withNames(tables, "restore", r.target.host(), r.backups()))
}

func snapshotAndRestore(r *round, tables []*table) error {
	name := tables[0].tableName
	if err := r.takeSnapshots(withNames(tables, "nodetool", "snapshot", r.source.host(), "--tag="+name)); err != nil {
		return err
	}
	if err := saveAndChange(r, tables); err != nil {
		return err
	}
	backups := filepath.Join(r.dir, name)
	return run([]string{"backup", r.source.host(), "--snapshot=" + name, backups}, []string{"restore", r.target.host(), backups})
}

func checkDefinition(t *testing.T, tb *table, original, restored *schema.Catalog) {
	t.Helper()
	if want, got := tb.definition(original), tb.definition(restored); got != want {
		t.Errorf("the copy is\n%sand the original is\n%s", got, want)
	}
}

func checkRestored(t *testing.T, r *round, tb *table) {
	original := r.source.catalog(t)
	checkDefinition(t, tb, original, r.target.catalog(t))
	restored := tb.clone()
	restored.records = tb.saved
	must(t, restored.compareAndAdd(r.target.admin))
	checkKept(t, r, tb)
}

func backUpAndChange(r *round, tables []*table) error {
	if err := backUp(r, tables); err != nil {
		return err
	}
	return forEach(tables, func(tb *table) error { return tb.change(r.admin) })
}

func backUpAndTruncate(r *round, tables []*table) error {
	if err := backUp(r, tables); err != nil {
		return err
	}
	return forEach(tables, func(tb *table) error {
		clear(tb.records)
		return r.on(tb, func() error { return errors.Join(r.admin.cql(tb.format("TRUNCATE {table}")), tb.add(r.admin)) })
	})
}

func merge(r *round, tables []*table) error {
	return run(withNames(tables, "restore", "--merge", "--yes", r.source.host(), r.backups()))
}

func checkMerged(t *testing.T, r *round, tb *table) {
	maps.Copy(tb.records, tb.saved)
	awaitBackgroundWork(t, r.source, tb)
	checkKept(t, r, tb)
}

func archiveAroundATime(r *round, tables []*table) error {
	if err := backUpAndChange(r, tables); err != nil {
		return err
	}
	save(tables)
	if err := forEach(tables, func(tb *table) error { return tb.add(r.admin) }); err != nil {
		return err
	}
	return run(withNames(tables, "backup", "--log-only", r.source.host(), r.backups()))
}

func restoreToTime(r *round, tables []*table) error {
	return run(withNames(tables, "restore", "--to="+tables[0].savedAt, r.target.host(), r.backups()))
}

// mount leaves the command running until the step ends.
func mount(r *round, tables []*table) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*wait)
	cmd := command(ctx, withNames(tables, "backup", "mount", "--json", "--temp-dir="+r.t.TempDir(), "--listen="+r.source.Nodes[0].IP,
		"--native-transport-port=0", "--http-port=0", "--postgres-port=0", r.backups())...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return err
	}
	var at struct {
		CQL, Postgres, User, Password string
		Notes                         []string
	}
	if err := json.NewDecoder(stdout).Decode(&at); err != nil || at.CQL == "" {
		defer cancel()
		err = errors.Join(err, cmd.Wait())
		return classify("nodedb backup mount", fmt.Errorf("%w: %s", err, &stderr), cmd.ProcessState.ExitCode() == 1, false)
	}
	r.t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	if saysRowsLeftOut(strings.Join(at.Notes, " ")) {
		return errRowsLeftOut
	}
	mounted := connect(r.t, at.User, at.Password, at.CQL, at.Postgres)
	for _, tb := range tables {
		tb.mounted = mounted
	}
	return nil
}

// checkMounted reads buckets and items as tables, because a mount has only the ports of CQL and SQL.
func checkMounted(t *testing.T, r *round, tb *table) {
	catalog := r.source.catalog(t)
	if !tb.managed {
		must(t, tb.compare(tb.mounted))
		if err := tb.add(tb.mounted); err == nil {
			t.Error("the mount accepts a write")
		}
		return
	}
	reads := []func(*client) ([]string, error){}
	for _, member := range tb.family(catalog) {
		reads = append(reads, func(c *client) ([]string, error) { return storedRows(c, member) })
	}
	if tb.protocol == (items{}) {
		reads = append(reads, func(c *client) ([]string, error) {
			return c.sqlRows(tb.format("SELECT to_dynamodb_json(item) FROM {table}"))
		})
	}
	for _, read := range reads {
		want, err := read(r.admin)
		must(t, err)
		got, err := read(tb.mounted)
		must(t, err)
		if difference := localcluster.Difference(got, want, false); difference != "" {
			t.Errorf("%.500s", difference)
		}
	}
}

func importTables(r *round, tables []*table) error {
	only := "--only=" + strings.Join(withNames(tables), ",")
	from, to := r.source.Nodes[0].CQL(), r.target.Nodes[0].CQL()
	dual := fmt.Sprint("--dual-writes=", testscale.AtLeast(testscale.Campaign)) // Each tier tests one way to copy.
	return run([]string{"import", dual, only, from, to}, []string{"import", "--verify", only, from, to})
}

// notImported are the traits that an import leaves to the user. None of them holds current data.
var notImported = []schema.Feature{schema.TraitChangeLog, schema.TraitHistory, schema.TraitCompact}

func checkImported(t *testing.T, r *round, tb *table) {
	original, _ := tb.in(t, r.source.catalog(t))
	imported, _ := tb.in(t, r.target.catalog(t))
	for _, trait := range schema.Traits() {
		if original.Has(trait) != imported.Has(trait) && !slices.Contains(notImported, trait) {
			t.Errorf("the trait %q is %t in the original, and %t in the copy", trait, original.Has(trait), imported.Has(trait))
		}
	}
	checkCopied(t, r, tb)
}

// awaitBackgroundWork waits until a table's views are built, and until it has the cut-off that its rollups require.
func awaitBackgroundWork(t *testing.T, d *database, tb *table) {
	t.Helper()
	eventually(t, func() (err error) {
		own, companion := tb.in(t, d.catalog(t))
		if companion != nil && own.Series != nil && own.Series.Oldest == math.MinInt64 {
			return fmt.Errorf("%s has no cut-off, so queries leave its rollups out", tb)
		}
		for _, view := range own.Views {
			if !own.Options.HasItems() {
				err = errors.Join(err, d.admin.cql(fmt.Sprintf("SELECT * FROM %s.%s", own.Keyspace, view.Name)))
			}
		}
		return err
	})
}

func checkCopied(t *testing.T, r *round, tb *table) {
	awaitBackgroundWork(t, r.target, tb)
	must(t, tb.clone().compareAndAdd(r.target.admin))
	checkKept(t, r, tb)
}

// createInTarget creates empty tables. Those with a companion are created from their descriptions, as a user would.
func createInTarget(r *round, tables []*table) error {
	catalog := r.source.catalog(r.t)
	return forEach(tables, func(tb *table) (err error) {
		if family := tb.family(catalog); len(family) > 1 {
			for _, member := range family {
				err = errors.Join(err, r.target.admin.cql(member.Create(false)))
			}
			return err
		}
		empty := tb.clone()
		clear(empty.records)
		return empty.create(r.target.admin, empty)
	})
}

// unloadAndLoad copies a table through a file. A file has one table, so the companion is copied only if unload names it.
func unloadAndLoad(r *round, tb *table) error {
	format, said := "--format=csv", tb.String()
	if tb.protocol == (items{}) {
		format = "--format=dynamodb"
	}
	for _, member := range tb.family(r.sourceBefore) {
		name, file := member.Keyspace+"."+member.Name, filepath.Join(r.dir, member.Name)
		if !strings.Contains(said, name) {
			return fmt.Errorf("unload of %s does not say that the file lacks %s: %s", tb, name, said)
		}
		var err error
		if said, err = nodedb("unload", file, format, "--table="+name, r.source.Nodes[0].CQL()); err != nil {
			return err
		}
		if _, err := nodedb("load", file, format, "--table="+name, r.target.Nodes[0].CQL()); err != nil {
			return err
		}
	}
	return nil
}

func undo(r *round, tb *table) error {
	return run([]string{"undo", r.source.host(), "--yes", "--from=" + tb.savedAt, tb.String()})
}

func checkUndone(t *testing.T, r *round, tb *table) {
	tb.records = tb.saved
	checkKept(t, r, tb)
}

// checkNewHistory requires that the past has the rows from before the history, and no later ones.
func checkNewHistory(t *testing.T, r *round, tb *table) {
	own, _ := tb.in(t, r.source.catalog(t))
	want, err := storedRows(r.admin, own)
	must(t, err)
	then := now()
	checkKept(t, r, tb)
	got, err := r.admin.cqlRows(tb.format("SELECT * FROM {table} AS OF SYSTEM TIME '%s'", then))
	must(t, err)
	if difference := localcluster.Difference(got, want, false); difference != "" {
		t.Errorf("the past: %.500s", difference)
	}
}

// checkNewLog requires that a new record reaches the log.
func checkNewLog(t *testing.T, r *round, tb *table) {
	checkKept(t, r, tb)
	request, err := http.NewRequest(http.MethodGet, r.source.Nodes[0].URL(tb.format("/v1/changes/{table}?from=earliest&to=now")), nil)
	must(t, err)
	request.SetBasicAuth(superuser, passwordOf(superuser))
	events, _, err := r.admin.send(request)
	must(t, err)
	must(t, findRecord(string(events), tb.next-1))
}

// consume adds a record, and requires its event.
func consume(r *round, tb *table) error {
	if err := tb.add(r.admin); err != nil {
		return err
	}
	events, err := nodedb("changes", r.source.host(), "--json", "--from=earliest", "--until=now", tb.String())
	if err != nil {
		return err
	}
	return findRecord(events, tb.next-1)
}

func findRecord(events string, record int) error {
	if !strings.Contains(events, label(record, 1)) {
		return fmt.Errorf("no event has %s:\n%.2000s", label(record, 1), events)
	}
	return nil
}
