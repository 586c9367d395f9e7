package stream

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A whole range moves as SSTables (vnodes/storage), which its target asks for one by one by VerbStream. The source keeps nothing between two requests.
//
//	request  | version u8 = 1 | ring u64 | needs u64 | storage u32 | start u64 | end u64 | bytes u32 | position, or nothing |           (big-endian)
//	answer   | sorted file, or nothing | position, or nothing: the range is through | pause in ns u64 | length of the file u32 | crc32 u32 |
//
// A request for a range with keys, which only an ordered table has, begins with more:
//
//	| version u8 = 2 | length u16, Range.After | length u16, Range.Through | a request of version 1 |
//
// During a long pause the target asks how much is left of it. The answer has no file:
//
//	| version u8 = 3 |
//
// The answer's checksum covers the request and what follows the file, which has its own: a damaged position would leave rows out.
const (
	fileVersion   = 1
	keysVersion   = 2
	pauseVersion  = 3
	fileAskBytes  = 1 + 8 + 8 + 4 + 8 + 8 + 4
	fileTailBytes = 8 + 4 + crc32.Size

	// FileBytes bounds the rows of one file, before they are compressed. A file ends behind the row that fills it.
	FileBytes = 2 << 20
	// maxExports is how many files a node makes at once.
	maxExports = 4
	// pausePoll is how often a target asks whether its pause still holds.
	pausePoll = time.Second
)

// Streaming is the tag of the work of sources and targets.
var Streaming = sched.Tag{Class: sched.Maintenance, Owner: "streaming"}

// FileRequest asks for the next file of a range.
type FileRequest struct {
	Ring  uint64 // under which the source owns the range
	Needs uint64 // the epoch that it must have applied
	Table row.StorageID
	Range vnodes.Range
	Bytes int
	After *row.Position // nil: from the beginning
}

// File is the answer.
type File struct {
	Bytes []byte
	Stop  *row.Position // nil: it is the last
	// Pause is how long to wait before the next request. So the source's throttle holds over all targets, and no request times out for it.
	Pause time.Duration
}

func (r *FileRequest) encode() []byte {
	be := binary.BigEndian
	var b []byte
	if r.Range.HasKeys() {
		b = append(b, keysVersion)
		for _, key := range []string{r.Range.After, r.Range.Through} {
			b = append(be.AppendUint16(b, uint16(len(key))), key...)
		}
	}
	b = be.AppendUint32(be.AppendUint64(be.AppendUint64(append(b, fileVersion), r.Ring), r.Needs), uint32(r.Table))
	b = be.AppendUint32(be.AppendUint64(be.AppendUint64(b, uint64(r.Range.Start)), uint64(r.Range.End)), uint32(r.Bytes))
	if r.After != nil {
		b = r.After.Append(b)
	}
	return b
}

func (r *FileRequest) decode(b []byte) (err error) {
	be := binary.BigEndian
	if len(b) > 0 && b[0] == keysVersion {
		b = b[1:]
		for _, key := range []*string{&r.Range.After, &r.Range.Through} {
			if len(b) < 2 || len(b)-2 < int(be.Uint16(b)) {
				return errors.New("a truncated file request")
			}
			end := 2 + int(be.Uint16(b))
			*key, b = string(b[2:end]), b[end:]
		}
	}
	if len(b) < fileAskBytes || b[0] != fileVersion {
		return errors.New("not a version 1 file request")
	}
	r.Ring, r.Needs, r.Table = be.Uint64(b[1:]), be.Uint64(b[9:]), row.StorageID(be.Uint32(b[17:]))
	r.Range.Start, r.Range.End = vnodes.Token(be.Uint64(b[21:])), vnodes.Token(be.Uint64(b[29:]))
	r.Bytes = int(min(be.Uint32(b[37:]), FileBytes))
	r.After, err = optionalPosition(b[fileAskBytes:])
	return err
}

func optionalPosition(b []byte) (*row.Position, error) {
	if len(b) == 0 {
		return nil, nil
	}
	p, _, err := row.DecodePosition(bytes.Clone(b))
	return &p, err
}

// encode appends to the file's bytes.
func (f *File) encode(request []byte) []byte {
	b, n := f.Bytes, len(f.Bytes)
	if f.Stop != nil {
		b = f.Stop.Append(b)
	}
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(f.Pause)), uint32(n))
	return binary.BigEndian.AppendUint32(b, tailSum(request, b[n:]))
}

func tailSum(request, tail []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(request), crc32.IEEETable, tail)
}

// decode copies the file into the room that f has.
func (f *File) decode(request, b []byte) (err error) {
	tail := len(b) - fileTailBytes
	if tail < 0 {
		return fmt.Errorf("%w: an answer of %d bytes", storeapi.ErrBadFile, len(b))
	}
	n := int64(binary.BigEndian.Uint32(b[tail+8:]))
	if n > int64(tail) || tailSum(request, b[n:tail+12]) != binary.BigEndian.Uint32(b[tail+12:]) {
		return fmt.Errorf("%w: the answer's checksum is wrong", storeapi.ErrBadFile)
	}
	f.Bytes, f.Pause = append(f.Bytes[:0], b[:n]...), time.Duration(binary.BigEndian.Uint64(b[tail:]))
	f.Stop, err = optionalPosition(b[n:tail])
	return err
}

// Fetch asks a node for a file, and puts it into f.
func (f *File) Fetch(t rpc.Transport, from rpc.Peer, r *FileRequest, timeout time.Duration) error {
	return f.ask(t, from, r.encode(), timeout)
}

// AwaitTurn waits until a source's pause is due to end. It returns earlier if the source's throttle has changed.
func AwaitTurn(ctx context.Context, t rpc.Transport, source rpc.Peer, due time.Time) error {
	for time.Until(due) > 2*pausePoll {
		if err := clock.Sleep(ctx, pausePoll); err != nil {
			return err
		}
		var f File
		if f.ask(t, source, []byte{pauseVersion}, pausePoll) == nil && f.Pause < time.Until(due)-pausePoll {
			due = time.Now().Add(f.Pause)
		}
	}
	return clock.Sleep(ctx, time.Until(due))
}

func (f *File) ask(t rpc.Transport, from rpc.Peer, request []byte, timeout time.Duration) error {
	done := make(chan error, 1)
	t.Send(&rpc.Call{To: from, Verb: rpc.VerbStream, Body: request, Timeout: timeout, Done: func(body []byte, err error) {
		if err == nil {
			err = f.decode(request, body)
		}
		done <- err
	}})
	return <-done
}

// FileSource answers requests for files.
type FileSource struct {
	Export func(ctx context.Context, spec *storeapi.ReadSpec, dst []byte) ([]byte, *row.Position, error)
	Await  func(ctx context.Context, from rpc.Peer, epoch uint64, done func(error))
	Ring   func() uint64     // the epoch of the ring that is applied here
	Pacer  *background.Pacer // its throttle of streaming holds for all targets together
	Gave   func(bytes int)

	Scheduler *sched.Scheduler // may be nil

	turns   chan struct{}
	running sync.WaitGroup
}

// Register sets the verb's handler.
func (g *FileSource) Register(t rpc.Transport) {
	g.turns = make(chan struct{}, maxExports)
	t.Handle(rpc.VerbStream, func(in *rpc.Inbound) {
		g.running.Go(func() {
			buf := fileBuffers.Get().(*[]byte)
			defer buffers.Return(&fileBuffers, buf)
			var err error
			*buf, err = g.give(in, (*buf)[:0])
			in.Reply(*buf, err)
		})
	})
}

var fileBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Close waits for the files that are being made. The transport must have stopped delivering.
func (g *FileSource) Close() { g.running.Wait() }

func (g *FileSource) give(in *rpc.Inbound, buf []byte) ([]byte, error) {
	if len(in.Body) == 1 && in.Body[0] == pauseVersion {
		return (&File{Bytes: buf, Pause: g.pause(0)}).encode(in.Body), nil
	}
	var r FileRequest
	if err := r.decode(in.Body); err != nil {
		return nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "stream: " + err.Error()}
	}
	ctx, cancel := context.WithDeadline(g.Scheduler.With(context.Background(), Streaming), in.Deadline)
	defer cancel()
	applied := make(chan error, 1)
	g.Await(ctx, in.From, r.Needs, func(err error) { applied <- err })
	if err := <-applied; err != nil {
		return nil, &rpc.RemoteError{Code: rpc.CodeStale, Message: err.Error()}
	}
	select {
	case g.turns <- struct{}{}:
		defer func() { <-g.turns }()
	case <-ctx.Done():
		return nil, &rpc.RemoteError{Code: rpc.CodeExpired, Message: "stream: the request timed out in the queue"}
	}
	if rate, _ := g.Pacer.Streaming.Rate(); rate > 0 {
		r.Bytes = int(min(int64(r.Bytes), rate)) // no burst of more than a second
	}
	// The read has no Now, so that a wrong clock strips no value from the rows that move.
	file, stop, err := g.Export(ctx, &storeapi.ReadSpec{Storage: r.Table, Range: r.Range, After: r.After, ByteLimit: r.Bytes, WorkLimit: r.Bytes}, buf)
	if err != nil {
		return nil, err
	}
	if ring := g.Ring(); ring != r.Ring { // behind the read: under another ring the range may have been deleted here
		return nil, &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: ring, Message: fmt.Sprintf("stream: this node has the ring of epoch %d", ring)}
	}
	sched.From(ctx).Disk(ctx, len(file))
	g.Gave(len(file))
	return (&File{Bytes: file, Stop: stop, Pause: g.pause(len(file))}).encode(in.Body), nil
}

// pause accounts for bytes that are given now. Pauses that aren't worth a timer add up.
func (g *FileSource) pause(n int) time.Duration {
	owed, _ := g.Pacer.Streaming.Book(time.Now(), 0, func(perSecond float64) time.Duration {
		return throttle.Cost(n, perSecond)
	})
	return owed.Truncate(leastWait)
}
