package kinds

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var onlyKinds = flag.String("kinds", "", "run only these fixtures, with commas between their names")

// quickKinds are the fixtures at the quick scale, where only -run selects the matrix.
const quickKinds = "plain,bucket"

// Steps and their cells run concurrently, because they spend much of their time waiting.
const (
	stepsAtOnce = 6
	cellsAtOnce = 4 // a node runs no more undos at a time
)

// A step tries one operation on a new table of each fixture.
type step struct {
	operation schema.Feature
	variant   string // tells the steps of one operation apart
	// commands are those of nodedb that the step covers.
	commands []string
	// needs gives a table the trait that the operation requires. It runs on the tables that allow the operation.
	needs func(r *round, tb *table) error
	// prepare may change the tables first. It must succeed for all kinds.
	prepare func(r *round, tables []*table) error
	// apply runs the operation on one table.
	apply func(r *round, tb *table) error
	// applyAll replaces apply for a command that accepts many tables. It gets all that the rules allow in one call,
	// and each other table in a call of its own.
	applyAll func(r *round, tables []*table) error
	// check runs after the operation has succeeded.
	check func(t *testing.T, r *round, tb *table)
}

func (s step) String() string { return strings.TrimSpace(s.operation.String() + " " + s.variant) }

// clusters are shared by all steps.
type clusters struct {
	// source has the tables, and target gets the copies that operations make.
	source, target *database
	// guest is a role of source without permissions, until a step grants some.
	guest *client
	// ring keeps the work on ordered tables, whose spans change the ring, apart from snapshots. A node refuses a
	// snapshot during which the ring changes.
	ring sync.RWMutex
}

// on runs some work on a table of source.
func (c *clusters) on(tb *table, work func() error) error {
	if tb.ordered {
		c.ring.RLock()
		defer c.ring.RUnlock()
	}
	return work()
}

// takeSnapshots runs a command that takes snapshots of source.
func (c *clusters) takeSnapshots(args []string) error {
	c.ring.Lock()
	defer c.ring.Unlock()
	return run(args)
}

const guestRole = "guest"

// round is one run of a step.
type round struct {
	*clusters
	t     *testing.T
	admin *client // of source
	dir   string
	// sourceBefore and targetBefore are the catalogs from just before the operation.
	sourceBefore, targetBefore *schema.Catalog
}

// TestMatrix runs every operation on every kind of table. Each cell keeps everything, or is refused before it changes
// anything, as schema.Table.Supports says. With -v it prints the matrix.
func TestMatrix(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	shared := &clusters{source: startDatabase(t, 1), target: startDatabase(t, 1)}
	must(t, shared.source.admin.cql(createRole(guestRole)))
	shared.guest = shared.source.login(t, guestRole, 0)

	t.Run("every trait has a fixture", func(t *testing.T) { checkTraits(t, shared.source) })
	outcomes := make([][]string, len(steps))
	var running errgroup.Group
	running.SetLimit(stepsAtOnce)
	for i, s := range steps {
		running.Go(func() error {
			t.Run(s.String(), func(t *testing.T) {
				r := &round{clusters: shared, t: t, admin: shared.source.admin, dir: t.TempDir()}
				outcomes[i] = r.run(s, fmt.Sprintf("%02d", i))
			})
			return nil
		})
	}
	must(t, running.Wait())
	t.Log("\n" + formatMatrix(outcomes))
}

func chosenFixtures() []fixture {
	names := *onlyKinds
	if names == "" && !testscale.AtLeast(testscale.CI) {
		names = quickKinds
	}
	return slices.DeleteFunc(slices.Clone(fixtures), func(f fixture) bool {
		return names != "" && !slices.Contains(strings.Split(names, ","), f.name)
	})
}

func newTables(of []fixture, suffix string) (tables []*table) {
	for _, f := range of {
		tables = append(tables, newTable(f, suffix))
	}
	return tables
}

// forEach calls a function for all tables concurrently.
func forEach(tables []*table, do func(tb *table) error) error {
	errs := make([]error, len(tables))
	var running sync.WaitGroup
	for i, tb := range tables {
		running.Go(func() {
			if err := do(tb); err != nil {
				errs[i] = fmt.Errorf("%s: %w", tb, err)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

func checkTraits(t *testing.T, d *database) {
	d.createKeyspaces(t, "traits")
	tables := newTables(fixtures, "traits")
	must(t, forEach(tables, func(tb *table) error { return tb.createAndFill(d.admin) }))
	catalog := d.catalog(t)
	for _, trait := range schema.Traits() {
		if !slices.ContainsFunc(tables, func(tb *table) bool {
			own, companion := tb.in(t, catalog)
			return own.Has(trait) || companion != nil && companion.Has(trait)
		}) {
			t.Errorf("no fixture has the trait %q: add one to fixtures", trait)
		}
	}
}

// The outcomes of a cell.
const (
	kept    = "kept"
	refused = "-"
	noRows  = "no rows"
	failed  = "FAILED"
)

// run returns the outcome for each fixture.
func (r *round) run(s step, suffix string) []string {
	tables := newTables(chosenFixtures(), suffix)
	for _, d := range []*database{r.source, r.target} {
		d.createKeyspaces(r.t, suffix)
		defer r.drop(d, tables, suffix)
	}
	must(r.t, forEach(tables, func(tb *table) error {
		return r.on(tb, func() error { return tb.createAndFill(r.admin) })
	}))
	created := r.source.catalog(r.t)
	allowed := slices.DeleteFunc(slices.Clone(tables), func(tb *table) bool { return tb.allows(s.operation, created) != nil })
	if s.needs != nil {
		must(r.t, forEach(allowed, func(tb *table) error { return s.needs(r, tb) }))
	}
	if s.prepare != nil {
		must(r.t, s.prepare(r, tables))
	}
	r.sourceBefore, r.targetBefore = r.source.catalog(r.t), r.target.catalog(r.t)
	var together error
	if s.applyAll != nil && len(allowed) > 0 {
		together = s.applyAll(r, allowed)
	}
	apply := func(tb *table) error {
		switch {
		case s.applyAll == nil:
			return s.apply(r, tb)
		case slices.Contains(allowed, tb):
			return together
		}
		return s.applyAll(r, []*table{tb})
	}
	outcomes := make([]string, len(tables))
	var cells errgroup.Group
	cells.SetLimit(cellsAtOnce)
	for i, tb := range tables {
		cells.Go(func() error {
			return r.on(tb, func() error {
				if !r.t.Run(tb.name, func(t *testing.T) { outcomes[i] = r.judge(t, s, tb, apply(tb)) }) {
					outcomes[i] = failed
				}
				return nil
			})
		})
	}
	must(r.t, cells.Wait())
	return outcomes
}

// judge checks one cell, given the operation's result.
func (r *round) judge(t *testing.T, s step, tb *table, err error) string {
	forbidden := tb.allows(s.operation, r.sourceBefore)
	switch {
	case err == nil && forbidden == nil:
		s.check(t, r, tb)
		return kept
	case err == nil:
		t.Fatalf("the operation succeeded, but the rules say: %v", forbidden)
	case forbidden == nil:
		t.Fatalf("the rules allow the operation, but: %v", err)
	case errors.Is(err, errRowsLeftOut):
		checkUnchanged(t, tb, r.sourceBefore, r.source.catalog(t))
		checkKept(t, r, tb)
		return noRows
	case !errors.Is(err, errRefused):
		t.Fatalf("the operation should be refused, but it failed: %v", err)
	}
	if a, _ := errors.AsType[*answer](err); !slices.Contains(tb.alsoRefuses, s.operation) && !explains(a, tb, forbidden) {
		t.Errorf("the refusal names neither the table nor the rule %q: %v", forbidden, err)
	}
	checkUnchanged(t, tb, r.sourceBefore, r.source.catalog(t))
	checkUnchanged(t, tb, r.targetBefore, r.target.catalog(t))
	checkKept(t, r, tb)
	return refused
}

// explains reports whether a refusal names the table, or the kind that a rule is about. So a busy node doesn't count.
func explains(refusal *answer, tb *table, rule error) bool {
	kind := rule.Error()
	if _, tables, found := strings.Cut(kind, " not supported on "); found {
		kind = tables
	}
	return strings.Contains(refusal.err.Error(), kind) || strings.Contains(refusal.err.Error(), tb.tableName)
}

// drop removes a step's tables, because a large catalog would slow the later steps.
func (r *round) drop(d *database, tables []*table, suffix string) {
	r.ring.RLock()
	err := d.admin.cql("DROP KEYSPACE " + cqlKeyspace + suffix)
	r.ring.RUnlock()
	must(r.t, errors.Join(err, d.admin.cql("DROP KEYSPACE "+sqlSchema+suffix)))
	catalog := d.catalog(r.t)
	for _, tb := range tables {
		for _, member := range tb.family(catalog) {
			must(r.t, d.admin.sql(fmt.Sprintf("DROP TABLE IF EXISTS %s.%s CASCADE", member.Keyspace, member.Name)))
		}
	}
}

// checkUnchanged compares a table's family in two catalogs of one cluster.
func checkUnchanged(t *testing.T, tb *table, before, after *schema.Catalog) {
	t.Helper()
	same := func(a, b *schema.Table) bool { return a.ID == b.ID && a.Storage == b.Storage }
	if was, is := tb.definition(before), tb.definition(after); was != is || !slices.EqualFunc(tb.family(before), tb.family(after), same) {
		t.Errorf("the refused operation has changed or replaced tables. Before:\n%sAfter:\n%s", was, is)
	}
}

func formatMatrix(outcomes [][]string) string {
	var b strings.Builder
	for _, f := range chosenFixtures() {
		b.WriteString("\t" + f.name)
	}
	for i, row := range outcomes {
		if row != nil {
			fmt.Fprintf(&b, "\n%s\t%s", steps[i], strings.Join(row, "\t"))
		}
	}
	var aligned strings.Builder
	w := tabwriter.NewWriter(&aligned, 0, 0, 1, ' ', 0)
	_, _ = fmt.Fprintln(w, b.String()) // a strings.Builder doesn't fail
	_ = w.Flush()
	return aligned.String()
}
