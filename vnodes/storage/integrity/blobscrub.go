package integrity

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/blob"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// MaxBlobSpans bounds the spans of one damaged blob file. Each span is cut out, recorded and rebuilt by itself, and a
// file may have the rows of 100,000 scattered tokens.
const MaxBlobSpans = 64

// damagedBlob is what a scrub knows of a damaged blob file.
type damagedBlob struct {
	number uint64
	whole  map[blob.BlockID]bool
	intact [][]byte // the keys of the rows in its whole blocks

	tokens []lostspan.Span // the tokens of its other rows, if they are too many for Damage.Spans, which then has one span around them
}

// referrers returns the damaged blob files by their numbers, and the SSTables that refer to any of them.
func (in *Integrity) referrers(damage []Damage) (map[uint64]*Damage, []pebble.SSTableInfo, error) {
	damaged := map[uint64]*Damage{}
	for i, d := range damage {
		if d.blob != nil {
			damaged[d.blob.number] = &damage[i]
		}
	}
	files, err := in.SSTables()
	files = slices.DeleteFunc(files, func(f pebble.SSTableInfo) bool {
		return !slices.ContainsFunc(storefile.BlobsOf(&f), func(number uint64) bool { return damaged[number] != nil })
	})
	return damaged, files, err
}

// scrubBlob checks a blob file, and returns its size. The damage is nil if the file is whole, and has no spans yet.
func (in *Integrity) scrubBlob(ctx context.Context, r *direct.BlobReader, number uint64) (_ *Damage, size int) {
	task := sched.Begin(ctx)
	defer task.End()
	path, whole := in.BlobPath(number), map[blob.BlockID]bool{}
	f, why := r.Open(in.FS.FS, path)
	if why == nil {
		for i := range r.Blocks() {
			task.Disk(r.Size() / r.Blocks())
			task.Checkpoint()
			err := r.CheckBlock(i)
			whole[blob.BlockID(i)], why = err == nil, cmp.Or(why, err)
		}
		size, _ = r.Size(), f.Close() // it was only read
	}
	if why == nil {
		return nil, size
	}
	return &Damage{File: in.Suspects.RealPath(path), Why: why, blob: &damagedBlob{number: number, whole: whole}}, size
}

// trace finds the rows of damaged blob files. It leaves out the files that are no longer in use.
func (in *Integrity) trace(ctx context.Context, damage []Damage) ([]Damage, error) {
	if len(damage) == 0 {
		return nil, nil
	}
	damaged, files, err := in.referrers(damage)
	unreadable := map[uint64][]blobReference{}
	for i := 0; err == nil && i < len(files); i++ {
		err = in.eachReference(ctx, &files[i], func(key []byte, number uint64, at *blob.InlineHandle) {
			switch d := damaged[number]; {
			case d == nil:
			case d.blob.whole[at.BlockID]:
				d.blob.intact = append(d.blob.intact, bytes.Clone(key))
			default:
				unreadable[number] = append(unreadable[number], blobReference{bytes.Clone(key), *at})
			}
		})
	}
	for _, number := range slices.Sorted(maps.Keys(unreadable)) {
		err = cmp.Or(err, in.assessBlob(damaged[number], unreadable[number]))
	}
	inUse := storefile.AllBlobs(files)
	return slices.DeleteFunc(damage, func(d Damage) bool {
		_, found := slices.BinarySearch(inUse, d.blob.number)
		return !found
	}), err
}

// blobReference is an SSTable's entry for a row in a blob file.
type blobReference struct {
	key []byte
	at  blob.InlineHandle
}

// assessBlob completes the Damage of a blob file from the rows that Pebble can't read. They are of one table.
func (in *Integrity) assessBlob(d *Damage, unreadable []blobReference) error {
	values, err := in.blobRemains(d.blob.number)
	if err != nil {
		return err
	}
	defer values.Close()
	slices.SortFunc(unreadable, func(a, b blobReference) int { return bytes.Compare(a.key, b.key) })
	for _, r := range unreadable {
		token := in.SpansOf(r.key, r.key)
		d.Spans = append(d.Spans, token...)
		if _, sound := values.Value(&r.at); !sound {
			d.Missing, d.gaps = append(d.Missing, token...), append(d.gaps, direct.Gap{First: r.key, Last: r.key})
		}
	}
	around := func(s []lostspan.Span) []lostspan.Span {
		return []lostspan.Span{{Storage: s[0].Storage, First: s[0].First, Last: s[len(s)-1].Last}}
	}
	if d.Spans = slices.Compact(d.Spans); len(d.Spans) > MaxBlobSpans {
		d.blob.tokens, d.Spans = d.Spans, around(d.Spans)
	}
	if d.Missing = slices.Compact(d.Missing); len(d.Missing) > MaxBlobSpans {
		d.Missing = around(d.Missing)
	}
	return nil
}

// eachReference calls do for the keys of an SSTable whose rows are in blob files. It skips what it can't read of the
// SSTable, which scrubFile reports.
func (in *Integrity) eachReference(
	ctx context.Context, f *pebble.SSTableInfo, do func(key []byte, number uint64, at *blob.InlineHandle),
) error {
	numbers := storefile.BlobsOf(f)
	_, err := in.eachReadable(ctx, f, func(e direct.Entry) {
		key := e.Key.UserKey
		inBounds := bytes.Compare(key, f.Smallest.UserKey) >= 0 && bytes.Compare(key, f.Largest.UserKey) <= 0 // of a virtual SSTable
		if inBounds && e.Blob != nil {
			do(key, numbers[e.Blob.ReferenceID], e.Blob)
		}
	})
	return err
}

func hasManyTokens(d Damage) bool { return d.blob != nil && d.blob.tokens != nil }

// deleteTokens deletes the unreadable tokens of the blob files that have too many to excise, and returns the other
// damage. The sound rows between those tokens stay, which matters where no other replica has them.
//
// REQUIRES: Pebble starts no compactions. One below the deletions would fail on the damage, and starve all others.
func (in *Integrity) deleteTokens(damage []Damage) (others []Damage, err error) {
	b := in.DB.NewBatch()
	for _, d := range damage {
		if !hasManyTokens(d) {
			others = append(others, d)
			continue
		}
		for _, s := range d.blob.tokens {
			keys := s.Keys()
			_ = b.DeleteRange(keys.Start, keys.End, nil) // fails only for indexed batches
		}
	}
	return others, errors.Join(in.DB.Apply(b, pebble.NoSync), b.Close())
}

// abandon saves the intact rows of damaged blob files, and compacts the SSTables that refer to them. Pebble then
// deletes the files. REQUIRES: the damaged rows are cut out.
func (in *Integrity) abandon(ctx context.Context, damage []Damage) error {
	for _, d := range damage {
		for _, key := range cmp.Or(d.blob, &damagedBlob{}).intact {
			if err := in.WriteAgain(key); err != nil {
				return err
			}
		}
	}
	err := in.renewReferrers(ctx, damage)
	if _, left, _ := in.referrers(damage); err == nil && len(left) > 0 {
		err = errors.New("a damaged blob file is still in use; run the repair again")
	}
	return err
}

// renewReferrers is renew for the SSTables that refer to damaged blob files.
func (in *Integrity) renewReferrers(ctx context.Context, damage []Damage) error {
	_, files, err := in.referrers(damage)
	if err != nil || len(files) == 0 {
		return err
	}
	var bounds [][]byte
	for i := range files {
		if err := in.writeUnchanged(firstKey(&files[i])); err != nil {
			return err
		}
		bounds = append(bounds, files[i].Smallest.UserKey, append(bytes.Clone(files[i].Largest.UserKey), 0))
	}
	// One compaction takes the saved rows and all deletions down together, so no level is merged without them.
	return in.CompactSpan(ctx, slices.MinFunc(bounds, bytes.Compare), slices.MaxFunc(bounds, bytes.Compare))
}
