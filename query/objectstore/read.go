package objectstore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Reader reads a range of one version of an object, and fetches a window of chunks ahead. It belongs to one goroutine.
type Reader struct {
	bucket  *Bucket
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	parts  []Part // those that are not fetched to their end
	offset int64  // in parts[0], of the next byte to fetch
	left   int64  // bytes that are not being fetched yet

	ahead   []*fetch
	current *fetch // its data is what is not yet read
	work    sched.Estimate
}

// fetch is the read of one chunk. Its other fields are set when done is closed.
type fetch struct {
	done   chan struct{}
	data   []byte
	result *exec.Result // owns data
	err    error
}

// NewReader reads length bytes of an object from an offset. The range must be within the object. The caller must call
// Close.
func (b *Bucket) NewReader(ctx context.Context, object *Record, offset, length int64) *Reader {
	r := &Reader{bucket: b, parts: object.Parts, offset: offset, left: length, current: &fetch{}}
	r.ctx, r.cancel = context.WithCancel(forTransfer(ctx, length))
	if object.Parts == nil {
		r.current.data, r.left = object.data[offset:offset+length], 0
	}
	return r
}

// Close stops the reads that are ahead, and waits for them.
func (r *Reader) Close() {
	r.cancel()
	r.running.Wait()
}

// Next returns the next bytes, which are valid until the next call, or io.EOF.
func (r *Reader) Next() ([]byte, error) {
	err := r.advance()
	data := r.current.data
	r.current.data = nil
	return data, err
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	err := r.advance()
	n := copy(p, r.current.data)
	r.current.data = r.current.data[n:]
	return n, err
}

// advance waits until current has data.
func (r *Reader) advance() error {
	if len(r.current.data) > 0 || r.current.err != nil {
		return r.current.err
	}
	if r.current.result != nil {
		r.current.result.Release()
	}
	for r.left > 0 && r.hasRoom() {
		r.fetchNext()
	}
	if len(r.ahead) == 0 {
		r.current = &fetch{err: io.EOF}
		return io.EOF
	}
	r.current, r.ahead = r.ahead[0], r.ahead[1:]
	<-r.current.done
	r.work.Add(r.ctx, time.Duration(len(r.current.data))*downloadByteTime)
	return r.current.err
}

// hasRoom goes to the part with the next byte, and reports whether its window allows another fetch.
func (r *Reader) hasRoom() bool {
	for r.offset >= r.parts[0].Size {
		r.offset, r.parts = r.offset-r.parts[0].Size, r.parts[1:]
	}
	return len(r.ahead) < r.parts[0].window()
}

func (r *Reader) fetchNext() {
	part := &r.parts[0]
	number, skip := r.offset/part.chunkBytes, r.offset%part.chunkBytes
	length := min(part.chunkBytes-skip, part.Size-r.offset, r.left)
	r.offset, r.left = r.offset+length, r.left-length
	f := &fetch{done: make(chan struct{})}
	r.ahead = append(r.ahead, f)
	r.running.Go(func() {
		defer close(f.done)
		defer budget.Recover(&f.err, "reading a chunk")
		if f.err = r.bucket.readChunk(r.ctx, part, int(number), f); f.err == nil {
			f.data = f.data[skip : skip+length]
		}
	})
}

// readChunk reads a chunk from one replica. Chunks never change, so any intact copy is right. If that replica fails or
// lacks the chunk, it asks a quorum, which has every acknowledged chunk, and then all replicas.
func (b *Bucket) readChunk(ctx context.Context, part *Part, number int, into *fetch) error {
	size := int(min(part.chunkBytes, part.Size-int64(number)*part.chunkBytes))
	s := readChunk.with(part.id[:], integer(number))
	errMissing := fmt.Errorf("%w: chunk %d of its part %x is missing or has a wrong checksum", ErrDamaged, number, part.id)
	read := func(level consistency.Level) error {
		return b.store.transfer(ctx, size, func() error {
			holding := sched.WithLocks(ctx, func() bool { return true }) // other roles may wait for its place
			res, err := b.run(holding, s, exec.Params{Level: level, RowBytes: size})
			if err != nil {
				return err
			}
			in := wire.NewDecoder(res.Rows)
			sum, data := in.Bytes(), in.Bytes()
			if len(sum) != 4 || len(data) != size || uint32(types.Int32(sum)) != crc32.Checksum(data, castagnoli) {
				return errMissing
			}
			into.data, into.result = data, res
			return nil
		})
	}
	err := read(consistency.LocalOne)
	if err == nil || ctx.Err() != nil {
		return err
	}
	b.store.reread.Inc()
	err = b.retry(ctx, func() error { return read(consistency.Quorum) })
	if !errors.Is(err, errMissing) {
		return err
	}
	if read(consistency.All) == nil {
		return nil
	}
	b.store.missing.Inc()
	return errMissing
}
