package migrate

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

// Refresh writes the rows of a folder's SSTables into a table that exists. Nothing is written unless all files fit it.
func Refresh(ctx context.Context, to session.Options, keyspace, table, folder string) (_ Summary, err error) {
	m, s := &migration{o: &Options{}}, &snapshot{keyspace: keyspace, table: table}
	dirs, err := listFolders(folder)
	if err != nil {
		return m.summary, fmt.Errorf("no SSTables to load from %s: %w", folder, err)
	}
	s.files = dirs[0].files
	for _, d := range dirs[1:] {
		if len(d.files) > 0 && !d.index() {
			return m.summary, fmt.Errorf("%s is in a subdirectory, and would not be loaded: move it into %s or out of it",
				d.files[0], folder)
		}
	}
	if len(s.files) == 0 {
		return m.summary, fmt.Errorf("no SSTables to load: %s has no *-Data.db", folder)
	}
	if text, err := textfile.Read(filepath.Join(folder, "schema.cql")); err == nil { // it tells which columns were dropped, and when
		s.schema = string(text)
	}
	to.Consistency = localQuorum
	if m.to, err = session.Open(ctx, to); err != nil {
		return m.summary, err
	}
	defer m.to.Close()
	err = m.readFiles(ctx, s)
	m.count()
	switch {
	case err != nil:
	case m.summary.Tables == 0:
		err = fmt.Errorf("%s.%s already has counters, which the files would overwrite: use nodedb "+
			"import --counters to do that", keyspace, table)
	case m.summary.Rejected > 0:
		err = fmt.Errorf("%d rows were loaded and %d rejected, so keep the files. First rejected row: %s",
			m.summary.Written, m.summary.Rejected, m.summary.Rejections[0])
	}
	return m.summary, err
}
