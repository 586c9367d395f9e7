package formats

import (
	"archive/zip"
	"context"
	"fmt"
	"io"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// MaxTypedMemory bounds the reader of a Parquet file or a workbook outside a node, where no request has an account.
const MaxTypedMemory = 4 << 30

// MaxZipDirectory bounds the list of files in a zip or a workbook, which package zip keeps in memory.
const MaxZipDirectory = 2 << 20

// typedContext returns the context of a reader that charges its memory.
func (f *File) typedContext() context.Context {
	if budget.From(f.o.Context) != nil {
		return f.o.Context
	}
	pool := &budget.Pool{Request: MaxTypedMemory, Total: MaxTypedMemory}
	return budget.With(f.o.Context, pool.Open())
}

// openZip reads the list of files in a zip.
func openZip(file io.ReaderAt, size int64) (*zip.Reader, error) {
	bounded := &directoryReader{file: file, left: MaxZipDirectory}
	z, err := zip.NewReader(bounded, size)
	bounded.done = true
	return z, err
}

// directoryReader fails once too much is read before the list of files is done.
type directoryReader struct {
	file io.ReaderAt
	left int
	done bool
}

func (d *directoryReader) ReadAt(b []byte, offset int64) (int, error) {
	if !d.done {
		if d.left -= len(b); d.left < 0 {
			return 0, fmt.Errorf("the zip's list of files is over the limit of %d MiB: send the table alone",
				MaxZipDirectory>>20)
		}
	}
	return d.file.ReadAt(b, offset)
}
