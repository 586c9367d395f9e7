package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Destination is a folder or an S3 bucket that holds backups. Its methods are all that can be done with them.
type Destination struct{ store destination.Store }

// OpenDestination opens a folder, or s3://BUCKET/PREFIX.
func OpenDestination(location string) (Destination, error) {
	s, err := destination.Open(location)
	return Destination{s}, err
}

// Encrypted returns the same destination, read and written with the key in keyFile.
func (d Destination) Encrypted(keyFile string) (Destination, error) {
	s, err := destination.Seal(d.store, keyFile)
	return Destination{s}, err
}

// TakeOptions say what a backup copies.
type TakeOptions struct {
	Tables   []string // KEYSPACE or KEYSPACE.TABLE; nil: all
	Snapshot string   // a snapshot that the nodes have, which is copied whole; "": a new one
	Without  []string // addresses of nodes that are down
	// WithoutDatacenters are down. The backup lacks the writes that have reached only them.
	WithoutDatacenters []string
	Plain              bool  // allow an unencrypted backup of nodes that encrypt their data
	Throttle           int64 // bytes a second; 0: no limit

	Scratch          string    // a folder with room for the files of a damaged node; "": the temporary folder
	ExcludeDown      bool      // leave out the nodes that are down or stop answering
	TrustDestination bool      // reuse verified files without reading them again
	UnlessSince      time.Time // take no backup if the destination has one that began since then (turn.go)
}

// Take backs up the cluster that n is a member of. The backup is complete only if the summary has nothing Missing.
func (d Destination) Take(ctx context.Context, n remote.Node, o TakeOptions) (Summary, error) {
	t := taking{
		node: n, store: d.store, meter: &meter{rate: o.Throttle},
		tables: o.Tables, snapshot: o.Snapshot, without: slices.Clone(o.Without), down: o.WithoutDatacenters, plain: o.Plain,
		scratch: o.Scratch, excludeDown: o.ExcludeDown, trusting: o.TrustDestination,
		leftOut: map[string]string{}, damaged: map[string][]string{}, uncut: map[string]bool{},
	}
	if !o.UnlessSince.IsZero() {
		end, err := awaitTurn(ctx, d.store)
		if err != nil {
			return Summary{}, err
		}
		defer end()
		done, err := t.findSince(ctx, o.UnlessSince)
		if err != nil {
			return Summary{}, err
		}
		if done != nil {
			s := done.summary()
			s.Notes = []string{"The destination has a recent backup already, so no other is taken."}
			return s, nil
		}
	}
	m, err := t.run(ctx)
	if err != nil {
		return Summary{}, err
	}
	s := m.summary()
	if s.Notes = t.notes; len(t.down) > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("The backup lacks the writes that have reached only %s, even if they were acknowledged.",
			strings.Join(t.down, ", ")))
	}
	if len(t.uncovered) > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("These tables have rows that only the excluded datacenters hold, and are not backed up: %s.",
			strings.Join(t.uncovered, ", ")))
	}
	if o.Snapshot != "" && slices.ContainsFunc(m.listedTables(), isBucket) {
		s.Notes = append(s.Notes, "An S3 object that was finished while the nodes took this snapshot may lack data; a restore "+
			"names such objects. In a backup without --snapshot, all objects are whole.")
	}
	if len(s.Incomplete) > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("A restore of these tables has not finished, so their earlier backups stay "+
			"in use: %s. Complete that restore or give it up, and back up again.", strings.Join(s.Incomplete, ", ")))
	}
	t.reportFallbacks(m, &s)
	return s, nil
}

// Prune deletes all but the newest keep backups of each table. own is the ID of the backup that the caller has just taken.
func (d Destination) Prune(ctx context.Context, keep int, own string) error {
	return prune(ctx, d.store, keep, own)
}

// List describes all backups.
func (d Destination) List(ctx context.Context) ([]Summary, error) {
	all, err := loadAll(ctx, d.store)
	if err != nil {
		return nil, err
	}
	archive, err := loadArchive(ctx, d.store)
	if err != nil {
		return nil, err
	}
	summaries := []Summary{}
	for _, m := range all {
		s := m.summary()
		s.Times = archive.timesOf(m)
		summaries = append(summaries, s)
	}
	return summaries, nil
}

// ReadOptions say which backup and which of its tables are read.
type ReadOptions struct {
	ID       string   // "": the newest backup of each table; "last": the backup that was written last
	Tables   []string // KEYSPACE or KEYSPACE.TABLE; nil: all
	Scratch  string   // a folder with room for one node's files; "": the temporary folder
	Throttle int64    // bytes a second; 0: no limit
}

// open finds the backups and the tables that the options name.
func (r *reading) open(ctx context.Context, s destination.Store, o ReadOptions) (request, error) {
	r.store, r.scratch, r.meter = s, o.Scratch, &meter{rate: o.Throttle}
	selected, err := selectBackups(ctx, s, o.ID, o.Tables)
	if err != nil {
		return request{}, err
	}
	asked := selected.request()
	r.manifest, r.tables, r.origins = selected.backups()[0], asked.tables, asked.origins
	r.fallbacks = selected.notes
	return asked, nil
}

// readsAll reports whether a whole cluster is read.
func (r *reading) readsAll(o ReadOptions) bool {
	return len(o.Tables) == 0 && slices.ContainsFunc(r.backups(), func(m *manifest) bool { return m.inScope(everything) })
}

// Schemas returns the schemas of all databases in the destination's backups.
func (d Destination) Schemas(ctx context.Context) (places []schema.Place, err error) {
	all, err := loadAll(ctx, d.store)
	for _, m := range all {
		for _, k := range m.state.Catalog.Keyspaces {
			if k.Place.Database != "" && !slices.Contains(places, k.Place) {
				places = append(places, k.Place)
			}
		}
	}
	return places, err
}

// Verify checks all files of a backup, reads all its rows, and plans its schema. It needs no cluster.
func (d Destination) Verify(ctx context.Context, o ReadOptions) (Summary, error) {
	var r reading
	asked, err := r.open(ctx, d.store, o)
	if err != nil {
		return Summary{}, err
	}
	asked.live = schema.Empty()
	planned, err := planRestore(asked)
	if err != nil {
		return Summary{}, fmt.Errorf("backup %s: %w", r.ID, err)
	}
	r.each = func(_ source, page []byte) error {
		return errors.Join(row.CheckPage(page), r.meter.pass(ctx, len(page)))
	}
	if err := r.run(ctx); err != nil {
		return Summary{}, err
	}
	s := r.summary()
	s.Rows, s.Notes = r.rows, slices.Concat(r.olderNotes(), r.lackNotes(), planned.notes)
	s.Missing = planned.lacking()
	if r.readsAll(o) {
		s.Missing, _ = planned.compare(planned.withCutoffs(planned.outcome)) // a part of a cluster may rely on the rest
	}
	s.Damaged, s.Missing = r.damaged, append(s.Missing, r.atRisk...)
	s.Times, err = r.checkArchive(ctx)
	return s, err
}

// RestoreOptions say what a restore reads, and where it writes.
type RestoreOptions struct {
	ReadOptions
	As          string // KEYSPACE or KEYSPACE.TABLE; "": the names in the backup
	To          string // the time to restore to: see parseTime; "": the backup as it is
	Unlogged    bool   // with To: tables without a change log are restored as the backup has them
	Merge       bool   // write into tables that exist
	Roles       bool   // restore roles and permissions too; not together with As
	FromCluster string // the cluster that the backup is expected to be of; "": the one that is written to
	Command     string // how a command line for another restore begins, for the advice

	// Reach has the names DATABASE.SCHEMA.TABLE that must reach their tables afterwards. Otherwise the restore is refused.
	Reach []dbname.Table

	// Confirm is asked before a merge that may bring back deleted rows; nil: the merge goes on, with a note.
	Confirm func(warning string) bool

	forMount bool // the cluster is a private one, of any name, and its tables get no change log
}

// Restore writes a backup's tables into the cluster that n is a member of. The advice says, for each table in which
// newer writes or deletes hide rows of the backup, how to get those rows back. The restore is complete only if
// the summary has nothing Missing.
func (d Destination) Restore(ctx context.Context, n remote.Node, o RestoreOptions) (s Summary, advice []string, err error) {
	var asked request
	r := restoring{node: n, cluster: o.FromCluster, roles: o.Roles, forMount: o.forMount, confirm: o.Confirm}
	if o.To == "" {
		asked, err = r.open(ctx, d.store, o.ReadOptions)
	} else {
		asked, err = r.openAt(ctx, d.store, o)
	}
	if err != nil {
		return Summary{}, nil, err
	}
	if o.forMount {
		r.cluster = r.state.Name
	}
	r.allRoles = o.forMount || r.readsAll(o.ReadOptions)
	asked.as, asked.reach, asked.merge, asked.unlogged = o.As, o.Reach, o.Merge, o.forMount
	if err := r.run(ctx, asked); err != nil {
		return Summary{}, nil, err
	}
	s, advice = r.report(o.Command)
	return s, advice, nil
}
