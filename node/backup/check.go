package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"syscall"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/checkpoints"
)

// tailBytes of a file's end are kept in memory while it is copied. They normally include its whole index.
var tailBytes = sizes.Vary[int64]("backup.tailBytes", 4<<20, 64)

var (
	// errChanged means that the destination returns other bytes than it was given.
	errChanged = errors.New("checksum mismatch")
	// errBadBlock means that a block of an SSTable or a blob file is damaged.
	errBadBlock = errors.New("a block is damaged")
	// errUnreadable means that a node did not deliver all of a file.
	errUnreadable = errors.New("the node cannot read the file")
)

// isDamage reports whether an error is about one file, and not about the way to the destination.
func isDamage(err error) bool {
	for _, kind := range []error{errChanged, errBadBlock, errUnreadable, destination.ErrNotAuthentic, fs.ErrNotExist, syscall.EIO} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// checkBlocks verifies the blocks of an SSTable or a blob file.
func checkBlocks(ctx context.Context, o *object, content io.ReaderAt) error {
	if err := checkpoints.CheckBlocks(ctx, o.Name, content, o.Bytes); err != nil {
		return fmt.Errorf("%w (%.120s)", errBadBlock, err.Error())
	}
	return nil
}

// checkMetadata verifies the files of a part that have no blocks. Without them, none of its rows can be used.
func (p *part) checkMetadata(read func(*object) ([]byte, error)) (err error) {
	files := map[string][]byte{}
	for _, o := range p.Files {
		if files[o.Name] = nil; checkpoints.HasBlocks(o.Name) {
			continue
		}
		if files[o.Name], err = read(&o); err != nil {
			return err
		}
		if o.CRC32 != 0 && o.CRC32 != crc32.ChecksumIEEE(files[o.Name]) {
			return fmt.Errorf("%s is damaged: %w", o.Name, errChanged)
		}
	}
	return checkpoints.CheckMetadata(files)
}

// storedFile verifies a file in the destination without a local copy. The file's bytes are first written to it, of
// which it keeps the tail. It then serves reads of the index from that tail, and reads of blocks from a stream.
type storedFile struct {
	object *object
	name   string
	open   func() (io.ReadCloser, error)

	tailAt  int64
	tail    []byte
	written int64

	stream io.ReadCloser // nil before the first read
	at     int64         // the stream's offset
	sum    hash.Hash     // of the stream up to there
	failed error         // of the stream
}

// newStoredFile keeps all of a file that has no blocks.
func newStoredFile(ctx context.Context, s destination.Store, p *part, o *object) *storedFile {
	f := &storedFile{object: o, name: p.nameOf(o)}
	f.open = func() (io.ReadCloser, error) { return s.Get(ctx, f.name) }
	if checkpoints.HasBlocks(o.Name) {
		f.tailAt = max(0, o.Bytes-tailBytes)
	}
	return f
}

func (f *storedFile) Write(p []byte) (int, error) {
	skip := min(max(f.tailAt-f.written, 0), int64(len(p)))
	f.tail = append(f.tail, p[skip:]...)
	f.written += int64(len(p))
	return len(p), nil
}

func (f *storedFile) ReadAt(p []byte, at int64) (int, error) {
	switch {
	case at < 0 || at > f.written-int64(len(p)):
		return 0, io.EOF
	case at >= f.tailAt:
		return copy(p, f.tail[at-f.tailAt:]), nil
	}
	if f.seek(at); f.failed != nil {
		return 0, f.failed
	}
	var n int
	n, f.failed = io.ReadFull(io.TeeReader(f.stream, f.sum), p)
	f.at += int64(n)
	return n, f.failed
}

// seek moves the stream to an offset. Going back opens the file again.
func (f *storedFile) seek(to int64) {
	if f.failed == nil && (f.stream == nil || to < f.at) {
		f.close()
		stream, err := f.open()
		if f.failed = err; err == nil {
			f.stream, f.at, f.sum = stream, 0, sha256.New()
		}
	}
	if f.failed == nil {
		_, f.failed = io.CopyN(f.sum, f.stream, to-f.at)
		f.at = to
	}
}

func (f *storedFile) close() {
	if f.stream != nil {
		_ = f.stream.Close() // it was only read
		f.stream = nil
	}
}

// verify reads the file back, checks its blocks on the way, and sets Verified.
func (f *storedFile) verify(ctx context.Context) (err error) {
	defer f.close()
	o := f.object
	if checkpoints.HasBlocks(o.Name) {
		err = checkBlocks(ctx, o, f)
	}
	if o.Bytes > 0 {
		if f.seek(o.Bytes); f.failed == nil && fmt.Sprintf("%x", f.sum.Sum(nil)) != o.SHA256 {
			f.failed = errChanged
		}
	}
	if failed := cmp.Or(f.failed, ctx.Err()); failed != nil {
		return fmt.Errorf("reading %s back: %w", f.name, failed)
	}
	o.Verified = err == nil && checkpoints.HasBlocks(o.Name)
	return err
}
