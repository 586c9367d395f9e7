package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/server/s3/objectstore"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Destination is a folder or an S3 bucket that holds backups. Its methods are all that can be done with them.
type Destination struct{ store store }

// OpenDestination opens a folder, or s3://BUCKET/PREFIX.
func OpenDestination(location string) (Destination, error) {
	s, err := openStore(location)
	return Destination{s}, err
}

// Encrypted returns the same destination, read and written with the key in keyFile.
func (d Destination) Encrypted(keyFile string) (Destination, error) {
	s, err := seal(d.store, keyFile)
	return Destination{s}, err
}

// LowerPriority gives the whole process the lowest priority (on Linux), since it may share its machine with a node.
func LowerPriority() { yield() }

// TakeOptions say what a backup copies.
type TakeOptions struct {
	Tables   []string // KEYSPACE or KEYSPACE.TABLE; nil: all
	Snapshot string   // a snapshot that the nodes have, which is copied whole; "": a new one
	Without  []string // addresses of nodes that are down
	Plain    bool     // allow an unencrypted backup of nodes that encrypt their data
	Throttle int64    // bytes a second; 0: no limit
}

// Take backs up the cluster that n is a member of.
func (d Destination) Take(ctx context.Context, n remote.Node, o TakeOptions) (Summary, error) {
	t := taking{
		node: n, store: d.store, meter: &meter{rate: o.Throttle},
		tables: o.Tables, snapshot: o.Snapshot, without: o.Without, plain: o.Plain,
	}
	m, err := t.run(ctx)
	if err != nil {
		return Summary{}, err
	}
	s := m.summary()
	s.Notes = t.notes
	return s, nil
}

// Prune deletes all but the newest keep backups. own is the ID of the backup that the caller has just taken.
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
	ID       string   // "": the newest backup
	Tables   []string // KEYSPACE or KEYSPACE.TABLE; nil: all
	Scratch  string   // a folder with room for one node's files; "": the temporary folder
	Throttle int64    // bytes a second; 0: no limit
}

// open finds the backup and the tables that the options name.
func (r *reading) open(ctx context.Context, s store, o ReadOptions) (err error) {
	r.store, r.scratch, r.meter = s, o.Scratch, &meter{rate: o.Throttle}
	if r.manifest, err = choose(ctx, r.store, o.ID); err != nil {
		return err
	}
	for _, name := range o.Tables {
		if !slices.ContainsFunc(r.Tables, func(has string) bool { return strings.HasPrefix(has+".", name+".") }) {
			return fmt.Errorf("backup %s does not contain %s; it contains %.500s", r.ID, name, strings.Join(r.Tables, ", "))
		}
	}
	r.tables, err = r.state.Catalog.TablesNamed(o.Tables)
	r.tables = objectstore.WithChunks(r.state.Catalog, r.tables)
	r.tables = slices.DeleteFunc(r.tables, func(t *schema.Table) bool { return !slices.Contains(r.Tables, t.Keyspace+"."+t.Name) })
	if err == nil && len(r.tables) == 0 {
		return errors.New("the backup contains no user tables")
	}
	return err
}

// Verify checks all files of a backup, reads all its rows, and plans its schema. It needs no cluster.
func (d Destination) Verify(ctx context.Context, o ReadOptions) (Summary, error) {
	var r reading
	if err := r.open(ctx, d.store, o); err != nil {
		return Summary{}, err
	}
	planned, err := planRestore(request{id: r.ID, backup: r.state.Catalog, tables: r.tables, live: schema.Empty()})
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
	s.Rows, s.Notes = r.rows, planned.notes
	s.Times, err = r.checkArchive(ctx)
	return s, err
}

// RestoreOptions say what a restore reads, and where it writes.
type RestoreOptions struct {
	ReadOptions
	As          string // KEYSPACE or KEYSPACE.TABLE; "": the names in the backup
	To          string // the time to restore to: see parseTime; "": the backup as it is
	Merge       bool   // write into tables that exist
	Roles       bool   // restore roles and permissions too; not together with As
	FromCluster string // the cluster that the backup is expected to be of; "": the one that is written to
	Command     string // how a command line for another restore begins, for the advice

	forMount bool // the cluster is a private one, of any name, and its tables get no change log
}

// Restore writes a backup's tables into the cluster that n is a member of. The advice says, for each table in which
// newer writes or deletes hide rows of the backup, how to get those rows back.
func (d Destination) Restore(ctx context.Context, n remote.Node, o RestoreOptions) (s Summary, advice []string, err error) {
	r := restoring{node: n, as: o.As, merge: o.Merge, cluster: o.FromCluster, roles: o.Roles, forMount: o.forMount}
	if o.To == "" {
		err = r.open(ctx, d.store, o.ReadOptions)
	} else {
		err = r.openAt(ctx, d.store, o.ReadOptions, o.To)
	}
	if err != nil {
		return Summary{}, nil, err
	}
	if o.forMount {
		r.cluster = r.state.Name
	}
	if err := r.run(ctx); err != nil {
		return Summary{}, nil, err
	}
	s, advice = r.report(o.Command)
	return s, advice, nil
}
