package tablespace

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The data directory has a record of its tablespaces, and each of them a label that names the record's id. A disk that is
// not mounted has no label, and is therefore never taken for an empty tablespace. Both files are JSON, and not encrypted.
const (
	recordFile    = "tablespaces.json"
	labelFile     = "nodedb-tablespace.json"
	recordVersion = 1
)

type record struct {
	Version     int          `json:"version"`
	ID          string       `json:"id"`
	Tablespaces []Tablespace `json:"tablespaces"`
}

type label struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	Data string `json:"data"` // the data directory that used it last; see checkNotCopy
}

// IsName reports whether a tablespace can be called so.
var IsName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,47}$`).MatchString

// Parse reads the setting tablespaces: a list of NAME=DIRECTORY.
func Parse(settings []string) (list []Tablespace, err error) {
	for _, text := range settings {
		name, dir, _ := strings.Cut(text, "=")
		t := Tablespace{name, filepath.Clean(dir)}
		switch {
		case !IsName(name) || !filepath.IsAbs(dir):
			return nil, fmt.Errorf("expected a name in lower case and an absolute path, such as cold=/mnt/cold, got %q", text)
		case name == Default:
			return nil, fmt.Errorf("the name %s stands for the data directory: choose another", Default)
		case slices.ContainsFunc(list, func(o Tablespace) bool { return o.Name == name || o.Dir == t.Dir }):
			return nil, fmt.Errorf("%q repeats a name or a directory", text)
		}
		list = append(list, t)
	}
	return list, nil
}

// Attach makes the configured tablespaces those of a data directory. It refuses if files may be missing: if a tablespace
// is not where the settings say, or has files and is no longer configured.
func Attach(fs disk.FS, data string, configured []Tablespace) error {
	r, err := readRecord(fs, data)
	if err = cmp.Or(err, checkNesting(data, configured)); err != nil {
		return err
	}
	for _, t := range r.Tablespaces {
		if i := indexOf(configured, t.Name); i >= 0 {
			err = r.checkPresent(fs, data, configured[i]) // its directory may have been moved
		} else if err = r.checkPresent(fs, data, t); err == nil {
			err = checkEmpty(fs, t)
		}
		if err != nil {
			return err
		}
	}
	if len(r.Tablespaces)+len(configured) == 0 {
		return nil
	}
	return whileLocked(fs, data, func() error {
		if r.ID == "" {
			if err := checkNeverAttached(fs, data, configured); err != nil {
				return err
			}
			r.Version, r.ID = recordVersion, rand.Text()
			if err := disk.WriteJSON(fs, data, recordFile, r); err != nil {
				return err
			}
		}
		for _, t := range configured {
			if err := r.claim(fs, data, t); err != nil {
				return fmt.Errorf("tablespace %s: %w", t.Name, err)
			}
		}
		if slices.Equal(r.Tablespaces, configured) { // a node starts also with a full disk
			return nil
		}
		r.Tablespaces = configured
		return disk.WriteJSON(fs, data, recordFile, r)
	})
}

// Recorded returns the tablespaces that a data directory had at its last start, and refuses if one is missing.
func Recorded(fs disk.FS, data string) ([]Tablespace, error) {
	r, err := readRecord(fs, data)
	for i := 0; err == nil && i < len(r.Tablespaces); i++ {
		err = r.checkPresent(fs, data, r.Tablespaces[i])
	}
	return r.Tablespaces, err
}

// Forget gives up a tablespace that is permanently lost. The store then lacks its SSTables, and does not open until a
// scrub has cut their ranges out.
func Forget(fs disk.FS, data, name string) error {
	r, err := readRecord(fs, data)
	i := indexOf(r.Tablespaces, name)
	switch {
	case err != nil:
		return err
	case i < 0:
		return fmt.Errorf("%s has no tablespace %q; if an earlier scrub has given it up, run this one without --lost-tablespace", data, name)
	case r.checkPresent(fs, data, r.Tablespaces[i]) == nil:
		return fmt.Errorf("tablespace %s is not lost: it is in %s", name, r.Tablespaces[i].Dir)
	}
	r.Tablespaces = slices.Delete(r.Tablespaces, i, i+1)
	return whileLocked(fs, data, func() error { return disk.WriteJSON(fs, data, recordFile, r) })
}

func indexOf(list []Tablespace, name string) int {
	return slices.IndexFunc(list, func(t Tablespace) bool { return t.Name == name })
}

func readRecord(fs disk.FS, data string) (r record, err error) {
	if err = readJSON(fs, data, recordFile, &r); errors.Is(err, os.ErrNotExist) {
		return r, nil
	}
	if err == nil && (r.Version < recordVersion || r.Version == recordVersion && r.ID == "") {
		err = fmt.Errorf("%w: %s lacks its version or id", storeapi.ErrCorrupt, fs.PathJoin(data, recordFile))
	}
	if errors.Is(err, storeapi.ErrCorrupt) {
		return r, fmt.Errorf(`%w; write {"version":%d,"id":"ID"} into it, with the id from a tablespace's %s`,
			err, recordVersion, labelFile)
	}
	if err == nil && r.Version != recordVersion {
		err = fmt.Errorf("%s has version %d, and this release reads version %d: start the newer release",
			fs.PathJoin(data, recordFile), r.Version, recordVersion)
	}
	return r, err
}

// checkPresent refuses a directory that is not the recorded tablespace.
func (r *record) checkPresent(fs disk.FS, data string, t Tablespace) error {
	var l label
	err := readJSON(fs, t.Dir, labelFile, &l)
	if errors.Is(err, os.ErrNotExist) {
		if names, _ := sstablesIn(fs, fs.PathJoin(t.Dir, storeFolder)); len(names) > 0 { // so its disk is mounted
			err = fmt.Errorf("%w: %s is missing", storeapi.ErrCorrupt, fs.PathJoin(t.Dir, labelFile))
		}
	}
	if errors.Is(err, storeapi.ErrCorrupt) {
		return fmt.Errorf(`%w; if the directory is this node's tablespace, write {"id":%q,"name":%q} into that file`,
			err, r.ID, t.Name)
	}
	if err == nil && (l.ID != r.ID || l.Name != t.Name) {
		err = fmt.Errorf("the directory belongs to another node or tablespace (%s)", l.Name)
	}
	if err != nil {
		return fmt.Errorf("tablespace %s is missing from %s: %w. Mount its disk, or correct the setting tablespaces. If it is "+
			"permanently lost, run: nodedb scrub --data %s --repair --lost-tablespace %[1]s", t.Name, t.Dir, err, data)
	}
	return checkNotCopy(fs, data, t, l)
}

// checkNeverAttached refuses a data directory without a record if a tablespace's label names it. The record may be lost,
// or the tablespace may be that of an earlier node at the same path. Only the operator knows which.
func checkNeverAttached(fs disk.FS, data string, configured []Tablespace) error {
	for _, t := range configured {
		var l label
		if readJSON(fs, t.Dir, labelFile, &l) == nil && l.Data != "" && sameDir(l.Data, data) {
			return fmt.Errorf(`tablespace %s: %s has the files of another node, or %s is missing: choose an empty directory, `+
				`or, if they are this node's, write {"version":%d,"id":%q} into that file`,
				t.Name, t.Dir, fs.PathJoin(data, recordFile), recordVersion, l.ID)
		}
	}
	return nil
}

// checkEmpty refuses to leave files behind in a tablespace.
func checkEmpty(fs disk.FS, t Tablespace) error {
	dirs := t.Folders()
	snapshots, err := fs.List(dirs[1])
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, name := range snapshots {
		dirs = append(dirs, fs.PathJoin(dirs[1], name))
	}
	for _, dir := range dirs {
		names, err := sstablesIn(fs, dir)
		if err != nil {
			return err
		}
		if len(names) > 0 {
			return fmt.Errorf("tablespace %s is no longer configured, but %s still has %d of its files. Add %[1]s=%[4]s to the "+
				"setting tablespaces again; move its tables away and clear its snapshots before you remove it",
				t.Name, dir, len(names), t.Dir)
		}
	}
	return nil
}

// claim labels a tablespace as that of a data directory. A label that is up to date stays as it is.
func (r *record) claim(fs disk.FS, data string, t Tablespace) (err error) {
	lock, err := t.lock(fs) // of two nodes that start at once, only one may find the directory empty
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	names, err := fs.List(t.Dir)
	if err != nil {
		return fmt.Errorf("%w: mount its disk, and create the directory", err)
	}
	own := label{r.ID, t.Name, resolved(data)}
	var has label
	switch {
	case readJSON(fs, t.Dir, labelFile, &has) == nil && has.ID == own.ID && has.Name == own.Name:
		err = checkNotCopy(fs, data, t, has)
	case slices.Contains(names, labelFile), slices.Contains(names, storeFolder), slices.Contains(names, snapshotsFolder):
		err = fmt.Errorf("%s has the files of another node, tablespace or data directory: choose an empty directory", t.Dir)
	}
	if err == nil && has != own {
		err = disk.WriteJSON(fs, t.Dir, labelFile, own)
	}
	if err != nil {
		return err
	}
	return disk.MakeDir(fs, fs.PathJoin(t.Dir, storeFolder))
}

// whileLocked keeps a running node's record from changing.
func whileLocked(fs disk.FS, data string, change func() error) error {
	store := fs.PathJoin(data, storeFolder)
	if err := disk.MakeDir(fs, store); err != nil {
		return err
	}
	lock, err := fs.Lock(fs.PathJoin(store, storeLock))
	if err != nil {
		return fmt.Errorf("%s is in use: %w; stop the other process or choose another --data", data, err)
	}
	return errors.Join(change(), lock.Close())
}

func readJSON(fs disk.FS, dir, name string, into any) error {
	path := fs.PathJoin(dir, name)
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(into); err != nil {
		return fmt.Errorf("%w: %s is not valid JSON: %w", storeapi.ErrCorrupt, path, err)
	}
	return nil
}
