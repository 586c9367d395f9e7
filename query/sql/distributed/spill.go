package distributed

import (
	"errors"
	"strconv"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// SpillTo gives a eval.Pool's Create, and removes what an earlier process has left in the folder. room fails when the
// disk is needed for the tables.
func SpillTo(fs disk.FS, dir string, room func() error) (func() (eval.File, error), error) {
	var files atomic.Int64
	create := func() (eval.File, error) {
		if err := fs.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		name := fs.PathJoin(dir, strconv.FormatInt(files.Add(1), 10))
		f, err := fs.Create(name, "spill")
		if err != nil {
			return nil, err
		}
		return &spillFile{f, fs, name, room}, nil
	}
	if _, err := fs.Stat(dir); err == nil {
		return create, fs.RemoveAll(dir)
	}
	return create, nil
}

type spillFile struct {
	eval.File
	fs   disk.FS
	name string
	room func() error
}

func (f *spillFile) Write(b []byte) (int, error) {
	if err := f.room(); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

func (f *spillFile) Close() error { return errors.Join(f.File.Close(), f.fs.Remove(f.name)) }
