package crypt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// The file "encryption" names the keys that files of the directory may have, a line each: several while they change. Without it all are plain.
const (
	stateFile = "encryption"
	temporary = ".recrypt"
)

// Options of Open.
type Options struct {
	FS      disk.FS
	Dir     string
	Folders []string // of Dir, that hold what is encrypted
	Others  []string // whole paths of such folders outside Dir
	Caches  []string // folders of Dir that are deleted when the key changes
	Lock    string   // the file that a process holds which uses them
	Keys    []Key    // see ParseKeys; none: plain
	// AsItIs has nothing written anew: the key is used that the files have.
	AsItIs bool
	// Rewritten is told of each file that was.
	Rewritten func(path string)
	// Restored is called if the state file is missing, damaged or outdated, and is written again.
	Restored func(path string)
}

// Open gives the file system by which a directory is used. Files that are not under the first key are written anew first, one by one: that is how encryption is turned on, gets
// another key, and is turned off. If that is interrupted, the next Open goes on.
func Open(ctx context.Context, o Options) (disk.FS, error) {
	o.Keys = append(slices.Clone(o.Keys), None)
	had, sound, err := o.checkedState()
	if err != nil {
		return nil, err
	}
	for _, name := range had {
		switch i := slices.IndexFunc(o.Keys, func(k Key) bool { return k.String() == name }); {
		case i < 0:
			return nil, fmt.Errorf("%s: %w", o.Dir, ErrKey)
		case o.AsItIs && len(had) == 1:
			return o.Keys[i].over(o.FS), nil
		}
	}
	if o.AsItIs {
		return nil, fmt.Errorf("%s has an unfinished encryption key rotation: start its node to finish the rotation", o.Dir)
	}
	if !sound && o.Restored != nil {
		o.Restored(o.FS.PathJoin(o.Dir, stateFile))
	}
	if !sound || !slices.Equal(had, []string{o.Keys[0].String()}) {
		err = o.change(ctx, had)
	}
	return o.Keys[0].over(o.FS), err
}

func (o *Options) state() ([]string, error) {
	f, err := o.FS.Open(o.FS.PathJoin(o.Dir, stateFile))
	if errors.Is(err, os.ErrNotExist) {
		return []string{None.String()}, nil
	}
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(f)
	return strings.Fields(string(text)), errors.Join(err, f.Close())
}

func (o *Options) setState(keys ...string) error {
	if err := replace(o.FS, o.FS.PathJoin(o.Dir, stateFile), strings.NewReader(strings.Join(keys, "\n")+"\n")); err != nil {
		return err
	}
	return disk.SyncDir(o.FS, o.Dir)
}

func (o *Options) change(ctx context.Context, had []string) (err error) {
	if err := disk.MakeDir(o.FS, o.FS.PathDir(o.Lock)); err != nil {
		return err
	}
	lock, err := o.FS.Lock(o.Lock)
	if err != nil {
		return fmt.Errorf("%s is in use: %w", o.Dir, err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	w := walk{Options: o, done: map[int64][]rewritten{}}
	err = o.setState(append(had, o.Keys[0].String())...)
	for i := 0; err == nil && i < len(o.Caches); i++ {
		if err = o.FS.RemoveAll(o.FS.PathJoin(o.Dir, o.Caches[i])); errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}
	for i := 0; err == nil && i < len(o.Folders); i++ {
		err = w.visit(ctx, o.FS.PathJoin(o.Dir, o.Folders[i]))
	}
	for i := 0; err == nil && i < len(o.Others); i++ {
		err = w.visit(ctx, o.Others[i])
	}
	if err != nil {
		return err
	}
	return o.setState(o.Keys[0].String())
}

// walk brings files under the first key.
type walk struct {
	*Options
	done map[int64][]rewritten // by size
}

// rewritten is kept so that names of one file, in snapshots, stay those of one.
type rewritten struct {
	was  os.FileInfo
	path string
}

func (w *walk) visit(ctx context.Context, path string) error {
	info, err := w.FS.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil || ctx.Err() != nil:
		return errors.Join(err, ctx.Err())
	case strings.HasSuffix(path, temporary) && !info.IsDir():
		return w.FS.Remove(path)
	case !info.IsDir() && info.Size() == 0: // under any key; and to open the lock's file would give it up
		return nil
	case !info.IsDir():
		if err := w.rewrite(path); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	}
	names, err := w.FS.List(path)
	slices.Sort(names)
	for i := len(names) - 1; err == nil && i >= 0; i-- { // a temporary file before the one that it was for
		err = w.visit(ctx, w.FS.PathJoin(path, names[i]))
	}
	return errors.Join(err, disk.SyncDir(w.FS, path))
}

func (w *walk) rewrite(path string) (err error) {
	raw, err := w.FS.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, raw.Close()) }()
	h, more, err := readHeader(raw)
	if err != nil {
		return err
	}
	if !more && bytes.HasPrefix(h[:], []byte(magic)) {
		return replace(w.FS, path, strings.NewReader(""))
	}
	key, err := h.key(w.Keys...)
	if errors.Is(err, ErrHeader) { // no key reads the file; its reader finds the damage, and knows what that costs
		return nil
	}
	if err != nil || key == w.Keys[0] {
		return err
	}
	if same := w.sameAs(path); same != "" {
		if err := w.FS.Link(same, path+temporary); err != nil {
			return err
		}
		return w.FS.Rename(path+temporary, path)
	}
	content := io.Reader(raw)
	if key != None {
		content = &file{File: raw, block: h.cipher(key)}
	}
	if err = replace(w.Keys[0].over(w.FS), path, content); err == nil && w.Rewritten != nil {
		w.Rewritten(path)
	}
	return err
}

// sameAs gives the name under which a file was rewritten before; "": it is met for the first time.
func (w *walk) sameAs(path string) string {
	info, err := os.Stat(path)
	if err != nil || w.FS != disk.Real() {
		return ""
	}
	for _, r := range w.done[info.Size()] {
		if os.SameFile(r.was, info) {
			return r.path
		}
	}
	w.done[info.Size()] = append(w.done[info.Size()], rewritten{info, path})
	return ""
}

func replace(fs disk.FS, path string, content io.Reader) error {
	f, err := fs.Create(path+temporary, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return fs.Rename(path+temporary, path)
}
