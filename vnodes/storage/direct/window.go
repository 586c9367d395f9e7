package direct

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxWindow is how many bytes cost a disk less in one read than two blocks do in two.
var maxWindow = sizes.Vary[uint64]("direct.maxWindow", 32<<10, 256)

// window is a file of which several nearby blocks may be needed. The first read fetches them all.
type window struct {
	vfs.File
	start, end uint64
	bytes      []byte // empty until the first read
}

// over returns the file from which to read the blocks from first to last.
func (w *window) over(f vfs.File, first, last indexedBlock) vfs.File {
	if first == last || endOf(last.Handle)-first.Offset > maxWindow {
		return f
	}
	*w = window{f, first.Offset, endOf(last.Handle), w.bytes[:0]}
	return w
}

// withTail returns f with a window over its end, where an SSTable has its index, filter, properties and footer.
func withTail(f vfs.File) (vfs.File, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	size := uint64(info.Size())
	return &window{File: f, start: size - min(size, maxWindow), end: size}, nil
}

// ReadAt implements vfs.File.
func (w *window) ReadAt(p []byte, offset int64) (int, error) {
	if at := uint64(offset); at < w.start || at > w.end || uint64(len(p)) > w.end-at {
		return w.File.ReadAt(p, offset)
	}
	if len(w.bytes) == 0 {
		all := alignedBytes(w.bytes, int(w.end-w.start))
		if n, err := w.File.ReadAt(all, int64(w.start)); n < len(all) {
			return 0, err
		}
		w.bytes = all
	}
	return copy(p, w.bytes[uint64(offset)-w.start:]), nil
}
