package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	// writeTries is how often a page is sent to a cluster that is busy, twice as late each time.
	writeTries = 7
	firstRetry = 250 * time.Millisecond
)

var (
	// pagesUnderWay: more only stand in the way of requests.
	pagesUnderWay = sizes.Vary("backup.pagesUnderWay", 2, 1)
	// maxRemembered bounds the digests of pages that were written: those of a terabyte.
	maxRemembered = sizes.Vary("backup.maxRemembered", 4<<20, 1)
)

// restoring is a restore under way. The rows of all replicas are written with the timestamps that they have, so the cluster merges them as a read would, and writing
// them again does no harm.
type restoring struct {
	reading
	node     remote.Node
	roles    bool
	allRoles bool                      // with roles: they get all that they had, because the whole cluster is restored
	cluster  string                    // that the backup is expected to be of; "": this one
	forMount bool                      // see RestoreOptions
	past     *pastState                // nil unless it restores to a time
	confirm  func(warning string) bool // see RestoreOptions

	*restorePlan
	counts  map[*schema.Table]RowCounts // nil if the rows could not be counted
	missing []string                    // see Summary
	gaveUp  bool                        // see giveUp

	whole wholeRows // open during fill
}

func (r *restoring) run(ctx context.Context, asked request) error {
	if err := r.plan(ctx, asked); err != nil {
		return err
	}
	if err := r.warnOfPurges(ctx); err != nil {
		return err
	}
	r.noteExpiredPoints(time.Now())
	counter := newRowCounter(r.scratch)
	defer counter.close()
	defer r.past.close()
	err := r.execute(ctx, r.before)
	if err == nil {
		err = r.identify(ctx)
	}
	if err == nil && !r.roles && !r.forMount {
		err = r.revokeFromPublic(ctx)
	}
	if err == nil {
		err = r.fill(ctx, counter)
	}
	if err == nil {
		err = r.restoreState(ctx)
	}
	if err == nil {
		err = r.execute(ctx, r.after)
	}
	if err == nil && r.roles { // late, because views have owners and privileges too
		err = r.restoreRoles(ctx)
	}
	if err != nil && r.forMount {
		return err
	}
	if err != nil {
		again := " with --id " + r.ID
		if len(r.olderNotes()) > 0 {
			again = " before the next backup"
		}
		if r.past != nil {
			again += " --to " + timeText(r.past.at)
		}
		return fmt.Errorf("%w\n"+
			"The tables are incomplete. Fix the cause, then run the same command%s to complete them%s", err, again, r.mergeAdvice())
	}
	if r.past == nil { // the counter knows only the backup's rows
		r.count(ctx, counter)
	}
	if err := r.compareCatalogs(ctx); err != nil || r.forMount {
		return err
	}
	if r.allRoles {
		r.noteSettings(ctx)
	}
	if err = r.checkBuckets(ctx); err != nil && len(r.missing) > 0 {
		return fmt.Errorf("%w\nAlso missing: %s", err, strings.Join(r.missing, "; "))
	}
	return err
}

// fill writes the backup's rows, and the changes up to the time.
func (r *restoring) fill(ctx context.Context, counter *rowCounter) (err error) {
	if r.whole, err = r.openWholeRows(); err != nil {
		return err
	}
	defer r.whole.close()
	r.splitAhead(ctx)
	err = r.writeAll(ctx, counter)
	r.missing = append(r.missing, r.atRisk...)
	if err == nil && r.past != nil {
		err = r.replay(ctx)
	}
	if err == nil {
		err = r.sendWholeRows(ctx)
	}
	if err != nil && !isFinal(err) { // not a refusal that a DROP or RENAME may have caused
		return err
	}
	if failed := r.checkIdentities(ctx); failed != nil {
		return failed
	}
	if isFinal(err) && r.past == nil { // in a restore to a time, changes are still to come
		r.giveUp(ctx)
	}
	return err
}

// compareCatalogs finds what the backup has, and the cluster still lacks.
func (r *restoring) compareCatalogs(ctx context.Context) error {
	catalog, err := liveCatalog(ctx, r.node)
	if err != nil {
		return fmt.Errorf("all rows were restored, but the schema could not be compared with the backup's: %w", err)
	}
	missing, notes := r.compare(catalog)
	r.missing, r.notes = append(r.missing, missing...), append(r.notes, notes...)
	return nil
}

// plan looks at the cluster and plans the restore, or refuses it. It changes nothing.
func (r *restoring) plan(ctx context.Context, asked request) error {
	ring, err := remote.Get[api.Status](ctx, r.node, "/v1/ring")
	if err != nil {
		return err
	}
	if r.state.Name != cmp.Or(r.cluster, ring.Cluster) {
		return fmt.Errorf("the backup is from cluster %q, but this cluster is %q: to restore it anyway, "+
			"pass --from-cluster %[1]q", r.state.Name, ring.Cluster)
	}
	asked.nodes = map[string]int{}
	for _, n := range ring.Nodes {
		if n.Unhealthy && n.State != "down" && ring.Awaits(n.DC) {
			return fmt.Errorf("a restore must write to all replicas that are up, but the disk of %s hangs or is very slow", n.Address)
		}
		if n.Tokens > 0 && (n.State != "removing" || !ring.Awaits(n.DC)) {
			asked.nodes[n.DC]++
		}
	}
	if asked.live, err = liveCatalog(ctx, r.node); err != nil {
		return err
	}
	if r.restorePlan, err = planRestore(asked); err != nil {
		return err
	}
	if err := cmp.Or(r.checkStandby(&ring), r.checkDown(&ring), r.checkOldViews(byte(ring.ClusterVersion))); err != nil {
		return err
	}
	r.files = map[*schema.Table]bool{}
	for _, from := range r.tables {
		to := r.targets[from]
		r.files[from] = to.incomplete
		if to.existed { // without a page, the node only sees whether the layout fits
			if err := to.post(ctx, r.node, "", to.layout, nil); err != nil {
				return err
			}
			to.mayHide = !to.isEmpty(ctx, r.node)
		}
		if to.mayHide && r.reopened[from] {
			return fmt.Errorf("%s was written to after its TRUNCATE. %w", to, checkMerge(asked.live, tableWithID(asked.live, to.id)))
		}
	}
	return nil
}

// liveCatalog returns the cluster's schema.
func liveCatalog(ctx context.Context, n remote.Node) (*schema.Catalog, error) {
	stored, err := remote.Get[api.StoredCatalog](ctx, n, "/v1/restore/catalog")
	if err != nil {
		return nil, err
	}
	return decodeCatalog(stored.Catalog)
}

func (r *restoring) count(ctx context.Context, counter *rowCounter) {
	counts := map[*schema.Table]RowCounts{}
	for _, from := range r.tables {
		var err error
		if counts[from], err = counter.count(ctx, r.node, from, r.targets[from]); err != nil {
			r.notes = append(r.notes, fmt.Sprintf("All rows were written, but could not be counted, so some may be hidden by newer writes or deletes: %v.", err))
			return
		}
	}
	r.counts = counts
}

func (r *restoring) execute(ctx context.Context, statements []string) error {
	for _, cql := range statements {
		switch err := r.node.Execute(ctx, cql); {
		case r.unchecked[cql] != "" && isViolation(err):
			r.missing = append(r.missing, fmt.Sprintf("the check of the restored rows against a constraint, which is NOT VALID now (%v): "+
				"correct the rows, and run ALTER TABLE … VALIDATE CONSTRAINT", err))
			if err := r.execute(ctx, []string{r.unchecked[cql]}); err != nil {
				return err
			}
		case r.byForm[cql] != "" && isDuplicate(err):
			if err := r.execute(ctx, []string{r.byForm[cql]}); err != nil {
				return err
			}
			r.violated[cql] = r.violated[r.byForm[cql]]
		case r.past != nil && isDuplicate(err): // the definition is from after the time, and so may be the index
			r.violated[cql] = true
			r.past.note("A unique index is left out, because the rows at that time violate it (%v): %s", err, cql)
		case err != nil:
			return fmt.Errorf("%.60q: %w", cql, err)
		}
	}
	return nil
}

// writeAll sends each page once: replicas that agree have the same.
func (r *restoring) writeAll(ctx context.Context, counter *rowCounter) error {
	type tablePage struct {
		table *schema.Table
		page  pageDigest
	}
	written := map[tablePage]bool{}
	writers, ctx := errgroup.WithContext(ctx)
	seeds, bodies := [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, make(chan []byte, pagesUnderWay)
	for range pagesUnderWay {
		bodies <- nil
	}
	awaitPages := func() {
		for range pagesUnderWay {
			<-bodies
		}
		for range pagesUnderWay {
			bodies <- nil
		}
	}
	var current *part
	r.each = func(from source, page []byte) error {
		if from.part != current { // the node compares some rows with what the earlier replicas have written
			awaitPages()
			current = from.part
		}
		t := from.table
		d := tablePage{t, pageDigest{maphash.Bytes(seeds[0], page), maphash.Bytes(seeds[1], page)}}
		if r.past == nil {
			defer counter.add(from, page, d.page, r.targets[t].mayHide) // while the page is under way
		}
		if written[d] {
			return nil
		}
		if len(written) < maxRemembered {
			written[d] = true
		}
		if r.past != nil && r.past.logs[t] != nil {
			if err := r.past.logs[t].backdated.addPage(r.scratch, page); err != nil {
				return err
			}
		}
		if r.mustDeferLog(t, page) {
			awaitPages()
			if err := r.deferLog(ctx, r.targets[t]); err != nil {
				return err
			}
		}
		if r.targets[t].needsWholeRows {
			return r.whole.add(t, page)
		}
		body := append(append((<-bodies)[:0], r.targets[t].layout...), page...)
		writers.Go(func() error {
			err := r.targets[t].post(ctx, r.node, "", body, nil)
			if err != nil {
				body = nil // its request may still read it
			}
			bodies <- body
			return err
		})
		return r.meter.pass(ctx, len(page))
	}
	err := r.reading.run(ctx)
	return cmp.Or(writers.Wait(), err)
}

// target is the table that takes the rows of a table of the backup.
type target struct {
	keyspace, name string
	existed        bool   // before this run of the command
	incomplete     bool   // it is made by this restore, in this run or in one that was cut off
	mayHide        bool   // it had rows or tombstones before this run
	layout         []byte // the line that each page is sent behind
	needsWholeRows bool   // see whole_rows.go

	fullName    dbname.Table
	id          [16]byte      // see identity.go
	definition  *schema.Table // that an incomplete table has at the end
	comment     string        // that it has at the end
	logDeferred bool          // see oversized.go
	keyIndex    string        // the statement that creates its key index again after a merge; "": it has none
}

// String returns the table's name for people.
func (t *target) String() string { return t.fullName.String() }

func (t *target) stored() string { return t.keyspace + "." + t.name }

func (t *target) quoted() string { return types.QuoteName(t.keyspace) + "." + types.QuoteName(t.name) }

// setLayout takes the result of fitColumns. The node compares it with the table again, so a change of the schema during
// the restore ends the restore.
func (t *target) setLayout(columns []*schema.Column, ordered *schema.Ordered) {
	line, _ := json.Marshal(snapshot.LayoutOf(&schema.Table{Columns: columns, Ordered: ordered})) // texts and numbers
	t.layout = append(line, '\n')
}

// isEmpty reports whether the table is known to have neither rows nor tombstones.
func (t *target) isEmpty(ctx context.Context, n remote.Node) bool {
	var answer api.HiddenRows
	return t.post(ctx, n, "/hidden", t.layout, &answer) == nil && answer.Empty
}

// post sends a body to a route of the table, again while the cluster is busy.
func (t *target) post(ctx context.Context, n remote.Node, suffix string, body []byte, answer any) error {
	return callPatiently(ctx, n, http.MethodPost, fmt.Sprintf("%s%s?table_id=%x", t.path(), suffix, t.id), body, answer)
}

func (t *target) path() string {
	return "/v1/restore/" + url.PathEscape(t.keyspace) + "/" + url.PathEscape(t.name)
}

// callPatiently repeats a request while the cluster is busy.
func callPatiently(ctx context.Context, n remote.Node, method, path string, body []byte, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for try := 0; ; try++ {
		err := n.Call(ctx, method, path, body, answer)
		if refusal, ok := errors.AsType[*remote.Refusal](err); !ok || refusal.Status != http.StatusServiceUnavailable || try == writeTries-1 {
			return err
		}
		if clock.Sleep(ctx, firstRetry<<try) != nil {
			return err
		}
	}
}
