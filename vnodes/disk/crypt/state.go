package crypt

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
)

// checkedState returns the keys that the files may have. The state file has no checksum, and its absence means that the
// files are plain. So it is compared with the header of one file. If they differ, the headers count, and sound is false.
func (o *Options) checkedState() (had []string, sound bool, err error) {
	if had, err = o.state(); err != nil {
		return nil, false, err
	}
	malformed := func(name string) bool { return name != None.String() && len(name) != 2*idBytes }
	if len(had) > 1 && !slices.ContainsFunc(had, malformed) { // an unfinished rotation, which reads all headers anyway
		return had, true, nil
	}
	var found []string
	for path, err := range o.files() {
		var key Key
		if err == nil {
			key, err = o.keyOf(path)
		}
		switch {
		case err != nil:
			return nil, false, fmt.Errorf("%s: %w", path, err)
		case key == "" || slices.Contains(found, key.String()):
		case found == nil && slices.Equal(had, []string{key.String()}):
			return had, true, nil
		default:
			found = append(found, key.String())
		}
	}
	if found == nil || len(had) == 1 && had[0] != None.String() && slices.Contains(found, had[0]) {
		return had, true, nil // the fault is with the first file, not with the state
	}
	return found, false, nil
}

// keyOf returns the key of a file, or "" if its header is torn or damaged.
func (o *Options) keyOf(path string) (Key, error) {
	f, err := o.FS.Open(path)
	if errors.Is(err, os.ErrNotExist) { // a running node has deleted it; the store's lock will report that node
		return "", nil
	}
	if err != nil {
		return "", err
	}
	h, more, err := readHeader(f)
	if err = errors.Join(err, f.Close()); err != nil || !more {
		return "", err
	}
	key, err := h.key(o.Keys...)
	if errors.Is(err, ErrHeader) {
		return "", nil
	}
	return key, err
}

// files yields the files that lie directly in the encrypted folders, and are longer than a header.
func (o *Options) files() iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, folder := range o.Folders {
			dir := o.FS.PathJoin(o.Dir, folder)
			names, err := o.FS.List(dir)
			if err != nil && !errors.Is(err, os.ErrNotExist) && !yield(dir, err) {
				return
			}
			slices.Sort(names)
			for _, name := range names {
				path := o.FS.PathJoin(dir, name)
				if info, err := o.FS.Stat(path); err == nil && !info.IsDir() && info.Size() > headerBytes && !yield(path, nil) {
					return
				}
			}
		}
	}
}
