package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// So many bytes are read, and written, at a time.
var (
	pageBytes = sizes.Vary("backup.pageBytes", 256<<10, 64)
	fileBytes = sizes.Vary("backup.fileBytes", 4<<20, 128) // of a table that takes SSTables
)

// reading is a walk over all replicas' rows in a backup. One node's files at a time are copied or linked to a scratch folder and opened as a store.
type reading struct {
	*manifest
	store   destination.Store
	scratch string // "": the system's
	meter   *meter
	tables  []*schema.Table
	origins map[*schema.Table]*manifest          // the backups of the tables; a table that it lacks is in manifest, the newest
	each    func(from source, page []byte) error // must not keep the page
	files   map[*schema.Table]bool
	skipped map[*schema.Table]bool // tables of which no row is read

	page []byte // scratch
	rows int64  // of all replicas, deleted ones too

	damaged   []string // see Summary
	fallbacks []string // notes on what was read from fewer replicas, or from another backup
	atRisk    []string // for Summary.Missing
}

// source is one replica's rows in one token range of a table. Its pages are read one after the other, in order.
type source struct {
	table  *schema.Table
	span   vnodes.Range
	part   *part
	shared bool // the backup has other replicas of the range
}

func (r *reading) originOf(t *schema.Table) *manifest { return cmp.Or(r.origins[t], r.manifest) }

// backups returns those of the tables, the newest first.
func (r *reading) backups() (list []*manifest) {
	for _, t := range r.tables {
		list = append(list, r.originOf(t))
	}
	return newestFirst(list)
}

func (r *reading) tablesOf(m *manifest) []*schema.Table {
	return slices.DeleteFunc(slices.Clone(r.tables), func(t *schema.Table) bool { return r.originOf(t) != m })
}

func (r *reading) run(ctx context.Context) error {
	for _, m := range r.backups() {
		if err := r.readBackup(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (r *reading) readBackup(ctx context.Context, m *manifest) error {
	for i := range m.Nodes {
		dir, err := os.MkdirTemp(r.scratch, "nodedb-restore-")
		if err != nil {
			return err
		}
		u := &unpacked{part: &m.Nodes[i], store: r.store, fs: disk.Real(), dir: dir}
		which := fmt.Sprintf("part %d of %d", i+1, len(m.Nodes))
		r.meter.begin(which+", files", 0)
		if err = u.fetchAll(ctx, r.meter); err == nil {
			r.meter.begin(which+", rows", 0)
			err = r.readPart(ctx, m, u)
		}
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			return err
		}
	}
	return r.judge(m)
}

// readPart reads the sound rows of a part, and adds the other tokens to the part's lost spans.
func (r *reading) readPart(ctx context.Context, m *manifest, u *unpacked) error {
	p, dir := u.part, u.storeDir()
	for _, d := range u.damage {
		r.damaged = append(r.damaged, p.nameOf(&d.file))
		r.fallbacks = append(r.fallbacks, fmt.Sprintf("The backup of %s has a damaged %s: %v.", p.Address, d.file.Name, d.why))
	}
	unusable := p.checkMetadata(func(o *object) ([]byte, error) { return os.ReadFile(u.path(o)) })
	if unusable == nil && len(u.damage) > 0 {
		dir = u.salvagedDir()
		_, unusable = u.salvage(ctx, m)
	}
	if unusable == nil {
		return r.walk(ctx, m, u, dir)
	}
	if len(u.damage) == 0 {
		r.damaged = append(r.damaged, "the metadata of "+p.Address)
	}
	r.fallbacks = append(r.fallbacks, fmt.Sprintf("The backup of %s cannot be used: %v.", p.Address, unusable))
	for _, t := range r.tablesOf(m) {
		p.Lost = append(p.Lost, snapshot.LostSpan{Storage: t.Storage, First: vnodes.MinToken, Last: vnodes.MaxToken})
	}
	return context.Cause(ctx)
}

// walk reads the ranges that a node owned. What else it held is incomplete or outdated.
func (r *reading) walk(ctx context.Context, m *manifest, u *unpacked, dir string) (err error) {
	e, err := storage.Open(core.Options{Dir: dir, Still: true, CacheBytes: 8 << 20, Fatal: func(error) {}}) // reads fail with the reason
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	lost, err := e.Integrity.Lost()
	if err != nil {
		return err
	}
	p := u.part
	p.Lost = append(p.Lost, snapshot.SpansOf(lost)...)
	kinds := map[row.StorageID]core.TableKind{}
	tables := slices.DeleteFunc(r.tablesOf(m), func(t *schema.Table) bool { return r.skipped[t] || !m.supplies(p, t) })
	for _, t := range tables {
		kinds[t.Storage] = core.OnDisk
	}
	if err := e.SetTables(kinds, m.state.Catalog.Highest); err != nil {
		return err
	}
	if err := applyCommits(e, u.storeDir(), kinds); err != nil {
		return fmt.Errorf("the commits in the backup of %s: %w", p.Address, err)
	}
	for _, t := range tables {
		for _, span := range rangesOf(m.state, t) {
			if parts := m.partsWith(p, span.Replicas.Old); slices.Contains(parts, p) {
				if err := r.scan(ctx, e, source{t, span.Range, p, len(parts) > 1}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// partsWith returns the parts from which a range with some replicas is read, of those that supply the same tables as like.
func (m *manifest) partsWith(like *part, replicas []*vnodes.Node) (parts []*part) {
	var hosts []string
	for _, n := range replicas {
		hosts = append(hosts, n.ID.String())
	}
	for i := range m.Nodes {
		if owned := slices.Contains(hosts, m.Nodes[i].HostID); owned != m.Moved && m.Nodes[i].sameKind(like) {
			parts = append(parts, &m.Nodes[i])
		}
	}
	return parts
}

func (r *reading) scan(ctx context.Context, e *storage.Engine, from source) error {
	spec := storeapi.ReadSpec{Storage: from.table.Storage, Range: from.span, Now: time.Now().Unix(), ByteLimit: pageBytes}
	if r.files[from.table] {
		spec.ByteLimit = fileBytes
	}
	for {
		page, err := e.Read(ctx, &spec, r.page)
		if r.page = page; err != nil {
			return err
		}
		var entries row.PageReader
		entries.Reset(page)
		empty := true
		for event, err := entries.Next(); event != row.PageEnd || err != nil; event, err = entries.Next() {
			if err != nil {
				return err
			}
			if empty = false; event == row.PageRow {
				r.rows++
			}
		}
		if !empty {
			err = r.each(from, page)
		}
		if spec.After = entries.Stop().Clone(); err != nil || spec.After == nil {
			return err
		}
	}
}
