// Package objectstore keeps buckets of large objects in ordinary tables. It knows nothing of HTTP, and checks no
// permissions. ../server/s3/DESIGN.md explains the design. Start reading at layout.go for the tables, then at Bucket.Put.
//
// Invariants:
//  1. A part is written once, by one request, under an ID that is never used again. Its chunks never change.
//  2. Every chunk that may exist belongs to a part that a record lists: the record is written before the chunk, and is
//     deleted after it.
//  3. A part moves from one record to another in one lightweight transaction, and never leaves a garbage record. So only
//     a part with all its chunks becomes visible, and only a part that nobody can install any more is collected.
//  4. All records of a key are in one partition, and are written only by lightweight transactions. The exception is the
//     first reservation of a part, which no other request can write.
package objectstore

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Limits.
const (
	// ChunkBytes is the size of the chunks of new parts, unless the node is busy.
	ChunkBytes = 1 << 20
	// MaxKey bounds an object's key, in bytes.
	MaxKey = 1024
	// MaxPart bounds what one request writes, in bytes.
	MaxPart = 5 << 30
	// MaxParts bounds the parts of an object.
	MaxParts = 10_000
)

var (
	// maxInline is the size up to which an object is stored in its record. A listing reads those bytes too.
	maxInline = sizes.Vary("objectstore.maxInline", 16<<10, 16)
	// window is how many chunks one transfer reads or writes at a time, and smallWindow how many of
	// busyChunkBytes.
	window      = sizes.Vary("objectstore.window", 3, 1)
	smallWindow = 4 * window
	// maxChunksInFlight bounds the reads and writes of chunks of all transfers of a node.
	maxChunksInFlight = sizes.Vary("objectstore.maxChunksInFlight", 16, 2)
)

// Errors. Others are *wire.Error, or come from the caller's readers and conditions.
var (
	ErrNoBucket  = errors.New("the bucket does not exist")
	ErrNoUpload  = errors.New("the multipart upload does not exist: it was completed or aborted, or was idle for a day")
	ErrNotEmpty  = errors.New("the bucket is not empty")
	ErrClosing   = errors.New("the bucket is being deleted; try again")
	ErrTruncated = errors.New("the bucket's table was truncated or replaced during the request; try again")
	ErrAbandoned = errors.New("the upload stalled for so long that its data was collected; send it again")
	ErrContended = errors.New("too many requests write the same key; try again")
	ErrTooLarge  = errors.New("one request may upload at most 5 GiB; use a multipart upload")
	// ErrDamaged says that stored data is missing or malformed.
	ErrDamaged = errors.New("the object is damaged")
)

// Options of New. All but ChunkBytes are required.
type Options struct {
	Executor *exec.Executor
	// Collects reports whether this node is the one that collects the garbage of a partition.
	Collects func(t *schema.Table, token vnodes.Token) bool
	// Steady is the time by which objects expire, in microseconds. It follows no large jump of the clock at once.
	Steady func() int64
	// NewID returns a random UUID.
	NewID   func() [16]byte
	Logger  *slog.Logger
	Metrics *metrics.Registry
	// ChunkBytes replaces the constant, so that a simulation gets many chunks from few bytes.
	ChunkBytes int
}

// Store gives access to the buckets of a cluster. It is safe for concurrent use.
type Store struct {
	opts     Options
	exec     *exec.Executor
	inFlight chan struct{} // one element for each chunk that is being read or written
	waited   metrics.Counter
	// quorumUntil is when writes of chunks wait for all replicas again, in nanoseconds since 1970.
	quorumUntil atomic.Int64

	collected, abandoned, expired, reread, missing metrics.Counter

	passes map[shardID]expiryPass // the last of each shard; only Run uses it

	mu      sync.Mutex
	catalog *schema.Catalog
	opened  map[*schema.Table]*Bucket // of catalog
}

// New returns a store. The caller has to start Run.
func New(o Options) *Store {
	if o.ChunkBytes == 0 {
		o.ChunkBytes = ChunkBytes
	}
	// The operator's guardrails are about statements that clients write. They must not stop a listing that passes many
	// deleted objects, or a chunk for its size.
	unguarded := &guardrails.Settings{BatchSizeFail: limits.Batch}
	m := o.Metrics
	return &Store{
		opts: o, exec: o.Executor.With(o.Executor.Cluster(), unguarded), inFlight: make(chan struct{}, maxChunksInFlight),
		waited: m.Counter("nodedb_s3_yield_seconds_total",
			"Time that chunks have waited to make way for short requests."),
		collected: m.Counter("nodedb_s3_collected_chunks_total", "Chunks of deleted, replaced and abandoned data that this node has deleted."),
		abandoned: m.Counter("nodedb_s3_abandoned_uploads_total", "Uploads that this node has aborted because they were idle for a day, or by a lifecycle rule."),
		expired:   m.Counter("nodedb_s3_expired_objects_total", "Objects that this node has deleted because of a lifecycle rule."),
		passes:    map[shardID]expiryPass{},
		reread:    m.Counter("nodedb_s3_chunk_rereads_total", "Reads of a chunk that were repeated on more replicas."),
		missing:   m.Counter("nodedb_s3_missing_chunks_total", "Reads of a chunk that no replica had intact."),
	}
}

// TransferBytes is the memory that one transfer of a size holds at most; a negative size is unknown. Each chunk in
// flight exists twice: in the transfer's buffer, and in a message.
func (s *Store) TransferBytes(size int64) int64 {
	most := int64((window + 1) * s.opts.ChunkBytes)
	if size < 0 {
		size = most
	}
	return 2 * min(size, most)
}

// Bucket returns the bucket with a name, or ErrNoBucket.
func (s *Store) Bucket(name string) (*Bucket, error) {
	if !IsBucketName(name) {
		return nil, ErrNoBucket
	}
	return s.Open(Keyspace, TableName(name))
}

// Open returns the bucket whose records are in a table, or ErrNoBucket. The table may be in any keyspace, as after a
// restore under another name.
func (s *Store) Open(keyspace, table string) (*Bucket, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	catalog := s.exec.Catalog()
	t, ok := catalog.Table(keyspace, table)
	if !ok {
		return nil, ErrNoBucket
	}
	if s.catalog != catalog {
		s.catalog, s.opened = catalog, map[*schema.Table]*Bucket{}
	}
	if b := s.opened[t]; b != nil {
		return b, nil
	}
	if !t.Has(schema.TraitBucket) {
		return nil, ErrNoBucket
	}
	b := &Bucket{Name: bucketName(table), Table: t, Chunks: catalog.Keyspaces[keyspace].Companion(t), store: s, catalog: catalog}
	b.CORS, _ = schema.ParseCORS(t.Options.Option(schema.OptionCORS)) // both were checked when they were set
	b.Lifecycle, _ = schema.ParseLifecycle(t.Options.Option(schema.OptionLifecycle))
	s.opened[t] = b
	return b, nil
}

// Buckets returns all buckets, sorted by name.
func (s *Store) Buckets() (all []*Bucket) {
	if k, ok := s.exec.Catalog().Keyspace(Keyspace); ok {
		for _, table := range k.Tables.Names() {
			if b, err := s.Bucket(bucketName(table)); err == nil && b.Table.Name == table {
				all = append(all, b)
			}
		}
	}
	slices.SortFunc(all, func(a, b *Bucket) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// now is the cluster's clock, which doesn't go back.
func (s *Store) now() time.Time { return time.UnixMicro(s.exec.Cluster().Timestamp()).UTC() }

// newID returns an ID that sorts by its time:
//
//	| microseconds since 1970, u64 BE | 8 random bytes |
func (s *Store) newID() (id [16]byte) {
	id = s.opts.NewID()
	binary.BigEndian.PutUint64(id[:], uint64(s.now().UnixMicro()))
	return id
}
