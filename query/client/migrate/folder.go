package migrate

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
)

// RunFolder imports the tables of a snapshot's files, or with Options.Verify compares them.
func RunFolder(ctx context.Context, o Options, folder string) (Summary, error) {
	began := time.Now()
	m := &migration{o: &o, marksFiles: true}
	all, err := m.findSnapshots(folder)
	if err != nil {
		return m.summary, err
	}
	o.To.Consistency = localQuorum
	o.To.Connect.FutureTimestamps = o.Future == KeepFuture
	if m.to, err = session.Open(ctx, o.To); err != nil {
		return m.summary, err
	}
	defer m.to.Close()
	var names []tableName
	for _, s := range all {
		if !s.view {
			names = append(names, tableName{s.keyspace, s.table})
		}
	}
	if o.Finish {
		err = m.finish(ctx, names)
		return m.summary, err
	}
	if !o.Verify {
		err = m.state().refuseFinished(ctx, names)
	}
	made := map[string]bool{}
	for _, s := range all {
		if err == nil && !o.Verify && !made[s.keyspace] {
			made[s.keyspace] = true
			err = m.makeKeyspaceFromFiles(ctx, s.keyspace, all)
		}
	}
	for _, views := range []bool{false, true} {
		for _, s := range all {
			if err == nil && s.view == views && !o.Verify {
				err = m.makeFromFiles(ctx, s)
			}
			switch {
			case err != nil || s.view || views:
			case o.SchemaOnly:
				m.summary.Tables++
			default:
				err = m.readFiles(ctx, s)
			}
		}
	}
	m.count()
	m.summary.Seconds = time.Since(began).Seconds()
	return m.summary, err
}

// readFiles writes a snapshot's rows into its table, or compares them with it.
func (m *migration) readFiles(ctx context.Context, s *snapshot) error {
	tables, err := cells.Tables(ctx, m.to, s.keyspace, s.table)
	if err != nil {
		return err
	}
	t := &source{Table: tables[0], inRounds: tables[0].Transactional, writer: cells.NewWriter(tables[0])}
	files, err := s.merge(t.Table)
	if err != nil {
		return err
	}
	defer files.close()
	for _, f := range files.all {
		if !f.Checksummed {
			m.note("%s: the SSTable is not compressed and has no Digest.crc32, so corruption may go undetected", f.Name())
		}
	}
	if t.have, err = cells.NewReader(ctx, m.to, t.Table); err != nil {
		return err
	}
	if m.o.Verify {
		m.summary.Tables++
		return m.verifyFiles(ctx, t, files)
	}
	rows, err := m.to.Rows(ctx, "SELECT * FROM "+t.String()+" LIMIT 1")
	if err != nil {
		return err
	}
	if t.Counter && !m.o.Counters && len(rows) > 0 {
		m.note("%s: skipped, because the table already has counters, which may have been updated in this cluster. "+
			"--counters overwrites them with the files' values; use it after an interrupted import", t)
		return nil
	}
	if t.HasLists() && len(rows) > 0 {
		if err := (listCheck{m, t}).files(ctx, s); err != nil {
			return fmt.Errorf("%s: %w", t, err)
		}
	}
	m.summary.Tables++
	w := &fileWriter{m: m, t: t, wasEmpty: len(rows) == 0}
	if err := w.writeAll(ctx, files); err != nil {
		return fmt.Errorf("%s: %w", t, err)
	}
	if err := m.advanceSequences(ctx, t.Table); err != nil || !m.marksFiles {
		return err
	}
	return m.markFilesOf(ctx, t)
}
