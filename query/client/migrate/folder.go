package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// snapshot is a table as folders have it: of one node, or of several.
type snapshot struct {
	keyspace, table string
	schema          string
	files           []string
	view            bool // it has its table's rows here: its files are not read
}

var (
	tableInSchema = regexp.MustCompile(`(?s)CREATE (?:TABLE|MATERIALIZED VIEW) (?:IF NOT EXISTS )?("(?:[^"]|"")+"|\w+)\.("(?:[^"]|"")+"|\w+) (\(|AS)`)
	// notForHere is a table's id, options that ended with Cassandra 3, and of a compact one the comment around it and its hidden key.
	notForHere = regexp.MustCompile(`\b(ID = [0-9a-f-]+|\w*read_repair_chance = \S+|CLUSTERING ORDER BY \(column1 ASC\))\s+AND |(?s:/\*\s+Warning: .*?schema\))`)
	unquoted   = strings.NewReplacer(`""`, `"`, `"`, "")
)

// snapshots finds the folders with a schema.cql below one, and puts those of one table together.
func snapshots(folder string) (all []*snapshot, err error) {
	tags := map[string]bool{}
	err = filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "schema.cql" {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name := tableInSchema.FindSubmatch(text)
		if name == nil {
			return fmt.Errorf("%w: %s makes no table", ErrSchema, path)
		}
		s := &snapshot{keyspace: unquoted.Replace(string(name[1])), table: unquoted.Replace(string(name[2])), schema: string(text), view: string(name[3]) == "AS"}
		if i := slices.IndexFunc(all, func(o *snapshot) bool { return o.keyspace == s.keyspace && o.table == s.table }); i >= 0 {
			s = all[i]
		} else {
			all = append(all, s)
		}
		dir := filepath.Dir(path)
		if filepath.Base(filepath.Dir(dir)) == "snapshots" {
			tags[filepath.Base(dir)] = true
		}
		files, err := filepath.Glob(filepath.Join(dir, "*-Data.db"))
		s.files = append(s.files, files...)
		return err
	})
	switch {
	case err != nil:
	case len(all) == 0:
		err = fmt.Errorf("%w: below %s is no schema.cql, which nodetool snapshot writes beside a table's files", ErrOptions, folder)
	case len(tags) > 1: // an older one may have what was deleted since, and the deletion be gone
		err = fmt.Errorf("%w: below %s are several snapshots: copy the folders of one", ErrOptions, folder)
	}
	return all, err
}

// RunFolder brings the tables of a snapshot's files.
func RunFolder(ctx context.Context, o Options, folder string) (Summary, error) {
	began := time.Now()
	m := &migration{o: &o, marksFiles: true}
	all, err := snapshots(folder)
	if err != nil {
		return m.summary, err
	}
	o.To.Consistency = localQuorum
	if m.to, err = session.Open(ctx, o.To); err != nil {
		return m.summary, err
	}
	defer m.to.Close()
	for _, views := range []bool{false, true} {
		for _, s := range all {
			if err == nil && s.view == views && o.wants(s.keyspace, s.table) {
				err = m.bringFiles(ctx, s)
			}
		}
	}
	m.count()
	m.summary.Seconds = time.Since(began).Seconds()
	return m.summary, err
}

// bringFiles makes a table and writes what its files have.
func (m *migration) bringFiles(ctx context.Context, s *snapshot) error {
	if err := m.makeFromFiles(ctx, s); err != nil || s.view {
		return err
	}
	return m.writeFiles(ctx, s)
}

func (m *migration) writeFiles(ctx context.Context, s *snapshot) error {
	tables, err := cells.Tables(ctx, m.to, s.keyspace, s.table)
	if err != nil {
		return err
	}
	t := &source{Table: tables[0], writer: cells.NewWriter(tables[0])}
	if t.Counter && !m.o.Counters {
		rows, err := m.to.Rows(ctx, "SELECT * FROM "+t.String()+" LIMIT 1")
		if len(rows) > 0 {
			m.note("%s: left as it is, since it has counters, which may have been counted on here. --counters sets them to the files' values, as it has to be after a run that was cut off", t)
		}
		if len(rows) > 0 || err != nil {
			return err
		}
	}
	if t.have, err = cells.NewReader(ctx, m.to, t.Table); err != nil {
		return err
	}
	var files []*file
	defer func() {
		for _, f := range files {
			f.Close()
		}
	}()
	for _, name := range s.files {
		opened, err := sstable.Open(name)
		if err != nil {
			return err
		}
		f := &file{File: opened, dropped: s.dropped(t.Table), statics: columnsOf(t.Table, opened.Statics), regular: columnsOf(t.Table, opened.Regular)}
		files = append(files, f)
		if err := f.advance(); err != nil {
			return err
		}
	}
	m.summary.Tables++
	if err := m.mergeFiles(ctx, t, files); err != nil || !m.marksFiles {
		return err
	}
	return m.markFilesOf(ctx, t)
}

func (f *file) advance() (err error) {
	if f.next, err = f.NextPartition(); f.next != nil {
		f.token = int64(vnodes.PartitionToken(f.next.Key))
	}
	return err
}

// mergeFiles goes through all files at once: partitions lie in each in the order of their tokens.
func (m *migration) mergeFiles(ctx context.Context, t *source, files []*file) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(1 + writers) // one goroutine merges, and starts the others
	group.Go(func() error {
		for running.Err() == nil {
			p, err := nextMerged(t.Table, files)
			if err != nil || p == nil {
				return err
			}
			t.watermark = max(t.watermark, p.newest())
			group.Go(func() error {
				if err := m.writeMerged(running, t, p); err != nil {
					return fmt.Errorf("%s: %w", t, err)
				}
				return nil
			})
		}
		return nil
	})
	err := group.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

// nextMerged merges the first partition that any file has; nil: all are through.
func nextMerged(t *cells.Table, files []*file) (*merged, error) {
	order := func(a, b *file) int {
		return cmp.Or(cmp.Compare(a.token, b.token), bytes.Compare(a.next.Key, b.next.Key))
	}
	var first *file
	for _, f := range files {
		if f.next != nil && (first == nil || order(f, first) < 0) {
			first = f
		}
	}
	if first == nil {
		return nil, nil
	}
	m := &merged{t: t, deleted: sstable.None, rows: map[string]*mergedRow{}}
	var err error
	if m.key, err = first.KeyValues(first.next.Key); err != nil {
		return nil, err
	}
	key := first.next.Key
	for _, f := range files {
		if f.next == nil || !bytes.Equal(f.next.Key, key) {
			continue
		}
		if err := errors.Join(m.add(f), f.advance()); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// writeMerged writes a partition: first what takes away, with its own times, then what lives.
func (m *migration) writeMerged(ctx context.Context, t *source, p *merged) error {
	now := time.Now().Unix()
	var gone cells.Change
	if p.deleted != sstable.None {
		t.writer.Delete(&gone, &cells.Row{Key: p.key}, p.deleted)
	}
	for _, r := range p.order {
		p.tombstones(t.writer, &gone, r, now)
	}
	for all := gone.Statements; len(all) > 0 && !t.Counter; all = all[min(batchRows, len(all)):] {
		if err := m.to.Write(ctx, &session.Write{Statements: all[:min(batchRows, len(all))]}); err != nil {
			return err
		}
	}
	if err := m.clearRanges(ctx, t, p); err != nil {
		return err
	}
	for _, r := range p.order {
		row := p.live(r)
		if row == nil {
			continue
		}
		row.Read = now
		c := t.writer.Change(row, nil, 0)
		var err error
		if c.Fragile {
			_, err = t.writer.Bring(ctx, m.to, t.have, row, row.Newest(), func(context.Context) (*cells.Row, error) { return row, nil })
		} else if len(c.Statements) > 0 {
			err = m.to.Write(ctx, &session.Write{Statements: c.Statements, Now: c.Now})
		}
		if err != nil {
			return err
		}
		m.meter.read()
	}
	return nil
}

// tombstones adds what a row's deletions take away from what this cluster has.
func (p *merged) tombstones(w *cells.Writer, c *cells.Change, r *mergedRow, now int64) {
	at := &cells.Row{Key: p.key, Clustering: r.clustering, Statics: r.statics}
	if r.deleted != sstable.None {
		w.Delete(c, at, r.deleted)
	}
	for column, time := range r.covers {
		w.DeleteCell(c, at, &cells.Cell{Column: column, Time: time})
	}
	for name, cell := range r.cells {
		t := p.t.Columns[name.column].Type
		if (cell.Value == nil || cell.End != 0 && cell.End <= now) && (t.Kind != types.List || !t.IsMultiCell()) {
			w.DeleteCell(c, at, &cells.Cell{Column: name.column, Path: cell.Path, Time: cell.Time})
		}
	}
}

// clearRanges deletes the rows that this cluster has in deleted ranges: CQL has no way to write every range that files can have.
func (m *migration) clearRanges(ctx context.Context, t *source, p *merged) error {
	if len(p.ranges) == 0 || t.Counter {
		return nil
	}
	like := &cells.Row{Key: p.key}
	rows := t.have.Partition(like)
	for {
		r, err := rows.Next(ctx)
		if r == nil || err != nil {
			return err
		}
		if r.Statics {
			continue
		}
		if c := t.writer.Change(nil, r, p.covered(r.Clustering)); len(c.Statements) > 0 {
			if err := m.to.Write(ctx, &session.Write{Statements: c.Statements}); err != nil {
				return err
			}
		}
	}
}
