package constraints

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// claimBucketBits is how many bits of a claim's token choose its bucket. A build keeps a checksum for each bucket.
var claimBucketBits = sizes.Vary("constraints.claimBucketBits", 18, 2)

const (
	// maxForeignClaims bounds the claims of other writers whose subsets are tried for one bucket.
	maxForeignClaims = 12
	// lowestStamp is the timestamp of bulk writes that have no rivals of their own kind.
	lowestStamp = 1
)

// ClaimBuild writes the claims of the rows that are older than a unique index. It has three passes:
//
//  1. It scans the rows, sorts their claims, and writes them without reading any. Their timestamp is below that of any
//     writer, so a writer's claim wins. Each claim is added to the checksum of its bucket.
//  2. Once the writers have ended that may have missed those claims, it scans the claims, and subtracts them from the
//     checksums. A checksum returns to 0 unless a claim was lost: to a duplicate, or to a row that took the value over.
//  3. If any was lost, it scans the rows again. Those of the remaining buckets are adopted in transactions, which finds
//     the duplicates.
//
// The caller must call Close. REQUIRES: every write that the scan can miss obeys the index.
type ClaimBuild struct {
	// Stamp is the timestamp of the claims. It must be higher than that of any earlier attempt, whose writes may still arrive.
	Stamp int64
	// Drain waits for the writes in flight. It is nil if nobody else can write the table.
	Drain func() error

	pass   int
	after  *row.Position
	unsent []coordinator.Write // they are in the checksums, so they are sent until they succeed
	sums   map[uint32]uint64   // by bucket; none is 0

	sorted *sorter.Sorter // of claims that are in the checksums too; nil before the first
	due    bool           // they are being sent

	pageClaims int // of the last page of the first pass

	bucket  uint32   // that the second pass has come to
	foreign []uint64 // the fingerprints of other writers' claims in that bucket
}

const (
	writingClaims = iota
	drainingWriters
	verifyingClaims
	adoptingSuspects
	claimsBuilt
)

// Step does the work of about one page. After an error it can be called again, unless Unbuildable is true.
func (b *ClaimBuild) Step(c Checker, t *schema.Table, x *schema.Index) (done bool, err error) {
	if b.unsent != nil {
		if err = c.writeBulk(x.Unique.Claims, b.unsent, c.Transaction != nil); err == nil {
			b.unsent = nil
		}
		return false, err
	}
	if b.due {
		return false, b.takeSorted()
	}
	var next *row.Position
	switch {
	case b.pass == writingClaims:
		next, err = b.collect(c, t, x)
	case b.pass == claimsBuilt, len(b.sums) == 0:
		return true, nil
	case b.pass == drainingWriters && b.Drain != nil:
		err = b.Drain()
	case b.pass == verifyingClaims:
		next, err = b.verify(c, t, x)
	case b.pass == adoptingSuspects:
		next, err = b.adoptSuspects(c, t, x)
	}
	if err != nil {
		return false, err
	}
	if b.after = next; next == nil {
		b.pass++
	}
	return false, nil
}

// Unbuildable reports whether an error of a build stems from the rows: a *DuplicateError, or a failed expression.
func Unbuildable(err error) bool { return errors.As(err, new(*DuplicateError)) || isRowFault(err) }

// summand is a claim as the checksums see it.
type summand struct {
	bucket      uint32
	fingerprint uint64
	foreign     bool // this attempt has not written it
}

func bucketOf(token vnodes.Token) uint32 { return uint32(uint64(token) >> (64 - claimBucketBits)) }

func summandOf(stored rowRef, partition, clustering []byte) summand {
	var sum xxhash.Digest
	sum.ResetWithSeed(uint64(len(partition)))
	for _, part := range [][]byte{stored.partition.Key, partition, clustering} {
		_, _ = sum.Write(part) // it never fails
	}
	return summand{bucket: bucketOf(stored.partition.Token), fingerprint: sum.Sum64()}
}

func (b *ClaimBuild) add(bucket uint32, n uint64) {
	if b.sums == nil {
		b.sums = map[uint32]uint64{}
	}
	if b.sums[bucket] += n; b.sums[bucket] == 0 {
		delete(b.sums, bucket)
	}
}

// eachClaim visits the claims that the next page of rows needs.
func (b *ClaimBuild) eachClaim(
	c Checker, phase string, t *schema.Table, x *schema.Index, visit func(stored, holder rowRef),
) (*row.Position, error) {
	now, stored := c.Cluster.Seconds(), c.stored(&claim{row: rowRef{table: t}, index: x})
	return c.bulkPage(phase, t, b.after, func(ref rowRef, v row.View) error {
		k, err := c.claimIn(x, ref, v, now)
		if k.key != nil {
			stored.partition.Token, stored.partition.Key = vnodes.PartitionToken(k.key), k.key
			visit(stored, ref)
		}
		return err
	})
}

func (b *ClaimBuild) collect(c Checker, t *schema.Table, x *schema.Index) (*row.Position, error) {
	writes, summands := make([]coordinator.Write, 0, b.pageClaims), make([]summand, 0, b.pageClaims)
	var cells row.Builder
	next, err := b.eachClaim(c, "building index: scanning table", t, x, func(stored, holder rowRef) {
		cells.Reset()
		holder.pointTo(&cells, b.Stamp, row.Lifetime{})
		writes = append(writes, stored.write(cells.Append(nil)))
		summands = append(summands, summandOf(stored, holder.partition.Key, holder.clustering))
	})
	if err != nil {
		return nil, err
	}
	for _, s := range summands {
		b.add(s.bucket, s.fingerprint)
	}
	if b.sorted == nil {
		b.sorted = sorter.New(nil, c.Node.Temporary)
	}
	var record []byte
	for b.pageClaims = len(writes); len(writes) > 0 && !b.due; writes = writes[1:] {
		m := &writes[0].Mutation
		record = m.Append(record[:0])
		b.due = b.sorted.Add(uint64(m.Token-vnodes.MinToken), record)
	}
	if b.due = b.due || next == nil; len(writes) > 0 {
		b.unsent = writes
	}
	return next, nil
}

// takeSorted makes the next sorted claims the unsent ones. If the sorter's file fails, the last pass finds those that are lost.
func (b *ClaimBuild) takeSorted() error {
	var records []byte
	count := 0
	for ; count < bulkRows; count++ {
		record, err := b.sorted.Next()
		if b.due = err == nil; !b.due {
			break
		}
		records = append(records, record...)
	}
	writes, entries := make([]coordinator.Write, count), make([]row.Entry, count)
	for i := range writes {
		var err error
		writes[i].Mutation.Rows = entries[i : i : i+1]
		if records, err = writes[i].Mutation.Decode(records); err != nil {
			return err
		}
	}
	if count > 0 {
		b.unsent = writes
	}
	return nil
}

// Close releases the memory and the disk space of a build. b may be nil.
func (b *ClaimBuild) Close() {
	if b != nil && b.sorted != nil {
		b.sorted.Close()
	}
}

func (b *ClaimBuild) verify(c Checker, t *schema.Table, x *schema.Index) (*row.Position, error) {
	summands := make([]summand, 0, b.pageClaims)
	claims := c.stored(&claim{row: rowRef{table: t}, index: x}).table
	next, err := c.bulkPage("index validation: scanning index", claims, b.after, func(stored rowRef, v row.View) error {
		partition, _ := v.Find(schema.ClaimPartition)
		clustering, _ := v.Find(schema.ClaimClustering)
		s := summandOf(stored, partition.Value, clustering.Value)
		s.foreign = partition.Timestamp != b.Stamp
		summands = append(summands, s)
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, s := range summands {
		if s.bucket != b.bucket {
			b.endBucket()
		}
		if b.bucket = s.bucket; !s.foreign {
			b.add(s.bucket, -s.fingerprint)
		} else if len(b.foreign) < maxForeignClaims {
			b.foreign = append(b.foreign, s.fingerprint)
		}
	}
	if next == nil {
		b.endBucket()
	}
	return next, nil
}

// endBucket accounts for the claims of other writers. The first pass has seen the rows of some of them, and has then
// written the same claims. So the bucket is complete if any subset of them adds up to the rest of its checksum.
func (b *ClaimBuild) endBucket() {
	if rest := b.sums[b.bucket]; rest != 0 {
		subsets := []uint64{0}
		for _, fingerprint := range b.foreign {
			for _, sum := range subsets {
				subsets = append(subsets, sum+fingerprint)
			}
		}
		if slices.Contains(subsets, rest) {
			delete(b.sums, b.bucket)
		}
	}
	b.foreign = b.foreign[:0]
}

func (b *ClaimBuild) adoptSuspects(c Checker, t *schema.Table, x *schema.Index) (*row.Position, error) {
	var suspects []rowRef
	next, err := b.eachClaim(c, "index validation: scanning table", t, x, func(stored, holder rowRef) {
		if b.sums[bucketOf(stored.partition.Token)] != 0 {
			suspects = append(suspects, holder)
		}
	})
	if err != nil {
		return nil, err
	}
	return next, c.adopt(x, suspects)
}

// BuildClaims runs a ClaimBuild in a SQL transaction that has locked the table. Errors are *wire.Error.
func (c Checker) BuildClaims(t *schema.Table, index *schema.Index) (err error) {
	b := ClaimBuild{Stamp: lowestStamp}
	defer b.Close()
	for done := false; !done && err == nil; {
		done, err = b.Step(c, t, index)
	}
	if duplicate, ok := errors.AsType[*DuplicateError](err); ok {
		return c.BuildFailed(duplicate)
	}
	return c.ClientError(err)
}

// leavesToBuild reports whether a write keeps the values that its row has in an index that is being built. The build
// claims those. If the write read that claim, its transaction would conflict with the build.
func (c *rowReader) leavesToBuild(k *claim) bool {
	if k.index.Unique.Stage == schema.UniqueReady || c.written[k.row.id()] == nil {
		return false
	}
	state, err := txn.ContentsOf(k.row.table, c.partition(k.row.id()).pages)
	before := state.Rows[string(k.row.clustering)]
	if err != nil || len(before) == 0 || before.HasExpiry() {
		return false
	}
	was, err := c.claimIn(k.index, k.row, before, c.now)
	return err == nil && bytes.Equal(was.key, k.key)
}

// BeforeBuild is what a SQL statement does once its unique index is in the catalog, before the build may begin. The
// build of such a statement ends with it.
type BeforeBuild func(t *schema.Table) error

type beforeBuildKey struct{}

// WithBeforeBuild returns the context for a statement that may create a unique index outside a draft.
func WithBeforeBuild(ctx context.Context, f BeforeBuild) context.Context {
	return context.WithValue(ctx, beforeBuildKey{}, f)
}

// BeforeBuildOf returns the function of WithBeforeBuild, or nil.
func BeforeBuildOf(ctx context.Context) BeforeBuild {
	f, _ := ctx.Value(beforeBuildKey{}).(BeforeBuild)
	return f
}
