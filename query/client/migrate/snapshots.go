package migrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/types"
)

// snapshot is a table as folders have it: of one node, or of several.
type snapshot struct {
	keyspace, table string
	schema          string
	files           []string
	manifests       []string
	userTypes       []*types.Type // as the headers of its files have them
	view            bool          // a view or an index: it is built from its table, and its files are not read
}

const namePattern = `"(?:[^"]|"")+"|[\w$]+`

var (
	tableInSchema = regexp.MustCompile(`(?i)\b(CREATE TABLE|CREATE MATERIALIZED VIEW|ALTER TABLE|CREATE (?:CUSTOM )?INDEX\s.*?\sON)\s+` +
		`(?:IF NOT EXISTS\s+)?(` + namePattern + `)\.(` + namePattern + `)`)
	tableFolder = regexp.MustCompile(`^(.+)-[0-9a-f]{32}$`)
	unquoted    = strings.NewReplacer(`""`, `"`, `"`, "")
)

// parseSnapshot finds out what a schema.cql describes. It returns nil if that is nothing.
func parseSnapshot(schema string) *snapshot {
	name := tableInSchema.FindStringSubmatch(schema)
	if name == nil {
		return nil
	}
	return &snapshot{keyspace: unquoted.Replace(name[2]), table: unquoted.Replace(name[3]), schema: schema,
		view: !strings.EqualFold(name[1], "CREATE TABLE")}
}

// directory is one folder, without its subfolders.
type directory struct {
	path  string
	files []string // its …-Data.db
	lost  []string // the …-Data.db that are missing from its other components
	// What the path says, if it is KEYSPACE/TABLE-ID, or that with /snapshots/TAG or /backups:
	keyspace, table, tag string
	identity             string // the same for the table's folders in all data directories
}

func newDirectory(path string) *directory {
	d := &directory{path: path}
	if whole, err := filepath.Abs(path); err == nil {
		path = whole
	}
	if filepath.Base(filepath.Dir(path)) == "snapshots" {
		d.tag, path = filepath.Base(path), filepath.Dir(filepath.Dir(path))
	}
	d.identity = filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path), d.tag)
	if filepath.Base(path) == "backups" {
		path = filepath.Dir(path)
	}
	if name := tableFolder.FindStringSubmatch(filepath.Base(path)); name != nil {
		d.keyspace, d.table = filepath.Base(filepath.Dir(path)), name[1]
	}
	return d
}

// index reports whether the folder holds the SSTables of a secondary index: Cassandra puts those below their table's.
func (d *directory) index() bool {
	if !strings.HasPrefix(filepath.Base(d.path), ".") {
		return false
	}
	parent := newDirectory(filepath.Dir(d.path))
	_, err := os.Stat(filepath.Join(parent.path, "schema.cql"))
	return err == nil || parent.table != "" || parent.tag != ""
}

// listFolders returns a folder and all below it. It follows symbolic links, as data directories often are.
func listFolders(root string) (all []*directory, err error) {
	seen := map[string]bool{}
	for queue := []string{root}; len(queue) > 0; queue = queue[1:] {
		target, err := filepath.EvalSymlinks(queue[0])
		if err != nil {
			return nil, err
		}
		if seen[target] {
			continue
		}
		seen[target] = true
		d := newDirectory(queue[0])
		entries, err := os.ReadDir(d.path)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			path := filepath.Join(d.path, e.Name())
			info, err := os.Stat(path)
			if err != nil {
				return nil, err
			}
			if info.IsDir() {
				queue = append(queue, path)
			} else if _, ok := sstable.Named(path); ok {
				d.files = append(d.files, path)
			} else if prefix, ok := strings.CutSuffix(path, "-Statistics.db"); ok {
				if _, err := os.Stat(prefix + "-Data.db"); err != nil {
					d.lost = append(d.lost, prefix+"-Data.db")
				}
			}
		}
		all = append(all, d)
	}
	return all, nil
}

// finder assigns folders to tables.
type finder struct {
	m        *migration
	all      []*snapshot
	tags     map[string]bool
	internal []string // keyspaces that are left out
}

// findSnapshots returns the tables below a folder. Every …-Data.db there is in one of them, or is left out by the
// options, or with a note. Any other is an error.
func (m *migration) findSnapshots(root string) ([]*snapshot, error) {
	dirs, err := listFolders(root)
	if err != nil {
		return nil, err
	}
	if m.o.Snapshot != "" {
		dirs = slices.DeleteFunc(dirs, func(d *directory) bool { return d.tag != m.o.Snapshot })
	}
	own, shared := map[*directory]*snapshot{}, map[string]*snapshot{}
	for _, d := range dirs {
		path := filepath.Join(d.path, "schema.cql")
		text, err := textfile.Read(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		if own[d] = parseSnapshot(string(text)); own[d] == nil {
			return nil, fmt.Errorf("%w: %s has no CREATE TABLE statement", ErrSchema, path)
		}
		shared[d.identity] = own[d]
	}
	if len(own) == 0 {
		return nil, fmt.Errorf("%w: found no schema.cql under %s; nodetool snapshot writes that file next "+
			"to each table's SSTables%s",
			ErrOptions, root, ofTag(m.o.Snapshot))
	}
	f := finder{m: m, tags: map[string]bool{}}
	var orphans []string
	for _, d := range dirs {
		if s := cmp.Or(own[d], shared[d.identity]); s != nil {
			f.add(d, s)
		} else if len(d.files) > 0 && !f.leavesOut(d) {
			orphans = append(orphans, d.files...)
		}
	}
	m.noteInternal(f.internal)
	return f.all, f.check(root, orphans)
}

func ofTag(tag string) string {
	if tag == "" {
		return ""
	}
	return ", in snapshots/" + tag
}

// skips reports whether a table is not to be imported.
func (f *finder) skips(keyspace, table string, cdcColumns bool) bool {
	switch {
	case !f.m.o.wants(keyspace, table):
	case f.m.o.internal(keyspace):
		f.internal = append(f.internal, keyspace)
	case scyllaInternal(table, cdcColumns):
		f.m.note(scyllaInternalNote, keyspace, table)
	default:
		return false
	}
	return true
}

// leavesOut reports whether the files of a folder without a schema are not needed.
func (f *finder) leavesOut(d *directory) bool {
	if d.index() {
		f.m.note("%s: skipped, because indexes are rebuilt from their tables", d.path)
		return true
	}
	return d.table != "" && f.skips(d.keyspace, d.table, false)
}

func (f *finder) add(d *directory, s *snapshot) {
	if f.skips(s.keyspace, s.table, s.view || strings.Contains(s.schema, "cdc$stream_id")) {
		return
	}
	i := slices.IndexFunc(f.all, func(o *snapshot) bool {
		return o.keyspace == s.keyspace && o.table == s.table && o.view == s.view && (!s.view || o.schema == s.schema)
	})
	if i < 0 {
		i, f.all = len(f.all), append(f.all, s)
	}
	f.all[i].files = append(f.all[i].files, d.files...)
	f.all[i].manifests = append(f.all[i].manifests, filepath.Join(d.path, "manifest.json"))
	for _, path := range d.lost {
		f.m.note("%s is missing, though other files of its SSTable exist: its rows and deletions are not imported", path)
	}
	if d.tag != "" {
		f.tags[d.tag] = true
	}
}

// check refuses what would give an incomplete or a wrong table, before anything is written.
func (f *finder) check(root string, orphans []string) error {
	if len(f.tags) > 1 { // an older one may have what was deleted since, and the deletion be gone
		return fmt.Errorf("%w: %s contains several snapshots (%s): choose one with --snapshot",
			ErrOptions, root, strings.Join(slices.Sorted(maps.Keys(f.tags)), ", "))
	}
	if len(orphans) > 0 {
		return fmt.Errorf("%w: no schema.cql says which table these %d SSTables belong to. Copy their table's schema.cql beside them, "+
			"or pass --snapshot TAG to read only that snapshot of a data directory:\n%s", ErrSchema, len(orphans), strings.Join(orphans, "\n"))
	}
	for _, name := range f.m.o.Only {
		if !slices.ContainsFunc(f.all, func(s *snapshot) bool { return name == s.keyspace || name == s.keyspace+"."+s.table }) {
			return fmt.Errorf("%w: %s has no keyspace or table %s", ErrOptions, root, name)
		}
	}
	for _, s := range f.all {
		if err := s.check(); err != nil {
			return err
		}
	}
	return nil
}

// check makes sure that the SSTables which the manifests list are there, and that their headers can be read.
func (s *snapshot) check() error {
	if s.view {
		return nil
	}
	found := map[string]bool{}
	for _, path := range s.files {
		header, err := sstable.ReadHeader(path)
		if err != nil {
			return err
		}
		s.learnTypes(header)
		found[filepath.Base(path)] = true
	}
	for _, path := range s.manifests {
		var manifest struct{ Files []string }
		text, err := textfile.Read(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err = cmp.Or(err, json.Unmarshal(text, &manifest)); err != nil {
			return fmt.Errorf("%s: %w. Remove it to import the files that are there", path, err)
		}
		for _, name := range manifest.Files {
			if _, data := sstable.Named(name); data && name == filepath.Base(name) && !found[name] { // an index's have a folder
				return fmt.Errorf("%s lists %s, which is missing. Put the snapshot's folders of all data directories below one folder, "+
					"or remove the manifest to import the files that are there", path, name)
			}
		}
	}
	return nil
}
