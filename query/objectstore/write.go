package objectstore

import (
	"cmp"
	"context"
	"encoding/hex"
	"hash/crc32"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// renewAfter is when a slow writer renews its reservation, so that it doesn't look abandoned.
	renewAfter = 10 * time.Minute
	// quorumFor is how long chunks wait only for a quorum after a replica has failed to write one.
	quorumFor = 30 * time.Second
	// discardTimeout bounds how long a failed request tries to hand its chunks to the collector.
	discardTimeout = 5 * time.Second
)

// reservedChunks is how many chunks a writer reserves at a time. The collector deletes that many for a writer that died.
var reservedChunks = sizes.Vary[int64]("objectstore.reservedChunks", 256, 1)

// Content is data that was received and stored, but is not yet part of an object or of a multipart upload.
type Content struct {
	bucket  *Bucket
	key     string
	part    Part
	data    []byte  // all of it, if it is stored in the object's record
	writing *Record // else the record of its reservation
	settled bool    // the reservation is gone
}

// Stage stores what body has, for a key. size is its length, or negative if that is unknown; body has to fail if it
// has another length. An error of body is returned as it is. The caller must call Close, also after an error.
func (b *Bucket) Stage(ctx context.Context, key string, body io.Reader, size int64) (*Content, error) {
	c := &Content{bucket: b, key: key}
	if size < 0 || size > int64(min(maxInline, b.store.opts.ChunkBytes)) {
		return c, c.write(ctx, body, size)
	}
	c.data = make([]byte, size+1) // reading the end lets body verify itself
	n, err := fill(body, c.data)
	c.data, c.part.Size = c.data[:n], int64(n)
	if err != io.EOF {
		return c, cmp.Or(err, ErrTooLarge)
	}
	return c, nil
}

// StagePart is Stage for a part of a multipart upload, which has chunks however small it is.
func (b *Bucket) StagePart(ctx context.Context, key string, body io.Reader, size int64) (*Content, error) {
	c := &Content{bucket: b, key: key}
	return c, c.write(ctx, body, size)
}

// fill reads until buffer is full. Unlike io.ReadFull it tells the end of r from an io.ErrUnexpectedEOF of r.
func fill(r io.Reader, buffer []byte) (n int, err error) {
	for n < len(buffer) && err == nil {
		var read int
		read, err = r.Read(buffer[n:])
		n += read
	}
	return n, err
}

// write cuts body into chunks, and writes a window of them at a time.
func (c *Content) write(ctx context.Context, body io.Reader, size int64) error {
	b := c.bucket
	ctx = forTransfer(ctx, size)
	body = &slicedBody{ctx: ctx, body: body}
	c.part = Part{id: b.store.newID(), chunkBytes: int64(min(b.store.opts.ChunkBytes, chunkBytes(ctx)))}
	bufferBytes := c.part.chunkBytes
	if size >= 0 {
		bufferBytes = min(bufferBytes, size+1)
	}
	free := make(chan []byte, c.part.window())
	for range cap(free) {
		free <- nil
	}
	writers, ctx := errgroup.WithContext(ctx)
	var err error
	for number := 0; err == nil && ctx.Err() == nil; number++ {
		buffer := <-free
		if buffer == nil {
			buffer = make([]byte, bufferBytes)
		}
		var n int
		if n, err = fill(body, buffer); err != nil && err != io.EOF {
			break
		}
		c.part.Size += int64(n)
		if failed := c.reserve(ctx, size); failed != nil {
			err = failed
		} else if n > 0 {
			stamp := c.writing.Modified.UnixMicro()
			writers.Go(func() error {
				defer func() { free <- buffer }()
				return b.writeChunk(ctx, c.part.id, number, buffer[:n], stamp)
			})
		}
	}
	if err == nil {
		err = ctx.Err()
	}
	if failed := writers.Wait(); failed != nil || err == io.EOF {
		return failed
	}
	return err
}

// reserve makes sure that the content's record covers all that was read so far, and is recent.
func (c *Content) reserve(ctx context.Context, size int64) error {
	b, last := c.bucket, c.writing
	if c.part.Size > MaxPart {
		return ErrTooLarge
	}
	if last != nil && c.part.Size <= last.Parts[0].Size && b.store.now().Sub(last.Modified) < renewAfter {
		return nil
	}
	reserved := c.part
	reserved.Size = min(c.part.Size+reservedChunks*c.part.chunkBytes, MaxPart)
	if size >= 0 {
		reserved.Size = max(min(reserved.Size, size), c.part.Size)
	}
	c.writing = b.stamp(&Record{kind: kindWriting, Key: c.key, ID: hex.EncodeToString(c.part.id[:]), Parts: []Part{reserved}})
	if last == nil { // nobody else knows the part yet, and every later round reads a quorum
		params := exec.Params{Level: consistency.Overlap, Timestamp: b.store.now().UnixMicro()}
		return b.retry(ctx, func() error {
			_, err := b.run(ctx, c.writing.save(), params)
			return err
		})
	}
	return b.retry(ctx, func() error {
		applied, err := b.apply(ctx, c.writing.save().when(ifExists))
		if err == nil && !applied {
			return ErrAbandoned
		}
		return err
	})
}

// writeChunk writes a chunk with the timestamp of its reservation. So the collector's deletion covers the chunk, even if
// the writer was paused until after the collection.
//
// A quorum is enough, but it waits for all replicas while they all answer. Otherwise an upload would outrun the slowest
// one, and the chunks for that replica would pile up in queues, far beyond the window.
func (b *Bucket) writeChunk(ctx context.Context, part [16]byte, number int, data []byte, stamp int64) (err error) {
	defer budget.Recover(&err, "writing a chunk")
	s := writeChunk.with(integer(int(crc32.Checksum(data, castagnoli))), data, part[:], integer(number))
	write := func(level consistency.Level) error {
		return b.store.transfer(ctx, len(data), func() error {
			_, err := b.run(ctx, s, exec.Params{Level: level, Timestamp: stamp})
			return err
		})
	}
	if time.Now().UnixNano() >= b.store.quorumUntil.Load() {
		if err := write(consistency.All); !IsTransient(err) || ctx.Err() != nil {
			return err
		}
		b.store.quorumUntil.Store(time.Now().Add(quorumFor).UnixNano())
	}
	return b.retry(ctx, func() error { return write(consistency.Quorum) })
}

// claim adds to a transaction that it takes the content's part from its reservation.
func (c *Content) claim(ctx context.Context, statements []statement, guess bool) ([]statement, error) {
	if c.writing == nil {
		return statements, nil
	}
	if !guess {
		if writing, err := c.bucket.read(ctx, c.writing); writing == nil || err != nil {
			return nil, cmp.Or(err, ErrAbandoned)
		}
	}
	return append(statements, c.writing.delete().when(ifExists)), nil
}

// Close hands content that was not installed to the collector. If that fails, the collector finds it after a day.
func (c *Content) Close(ctx context.Context) {
	if c.writing == nil || c.settled {
		return
	}
	c.settled = true
	ctx, cancel := context.WithTimeout(detach(ctx), discardTimeout)
	defer cancel()
	b, written := c.bucket, c.part
	written.Size = min(written.Size, MaxPart)
	if _, err := b.apply(ctx, append(b.discard(c.key, []Part{written}), c.writing.delete().when(ifExists))...); err != nil {
		b.store.opts.Logger.Debug("cannot discard the chunks of a failed upload yet", "bucket", b.Name, "why", err)
	}
}
