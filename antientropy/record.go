package antientropy

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fields"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Record is what is known of one range of one table.
type Record struct {
	Table    row.StorageID
	Range    vnodes.Range
	Owners   uint64    // fingerprint of those compared (ownersOf): an agreement is theirs, and no other owners'
	Agreed   time.Time // all that any owner held then was held by all; zero: never
	Compared time.Time // beginning of the last session; zero: none
	// Of the last session:
	Rows       uint64 // rows and headers that differed
	Partitions uint64
	Sent       uint64 // bytes, by the node that drove it
	Received   uint64
	Problem    string // why it ended without agreement; "": it agreed
	// Of all sessions:
	TotalRows, TotalSent, TotalReceived uint64
}

// The bytes of a record (little-endian, uvarints), stored under "antientropy/" and storage id and start in hexadecimal:
//
//	| version u8 = 2 | storage u32 | start i64 | end i64 | owners u64 | agreed i64 ms | compared i64 ms |
//	| rows | partitions | sent | received | total rows | total sent | total received | problem length, problem |
//
// Version 3 is for a range with keys, which only an ordered table has. Its first key ends the name, too:
//
//	| version u8 = 3 | length, Range.After | length, Range.Through | a record of version 2 |
const (
	recordVersion = 2
	keysVersion   = 3
	recordFixed   = 1 + 4 + 5*8
	// maxProblem bounds a problem's text, in bytes.
	maxProblem = 300

	recordPrefix = "antientropy/"
)

var errRecord = errors.New("antientropy: malformed record")

func (k taskKey) name() string {
	return fmt.Sprintf("%s%08x/%016x%x", recordPrefix, uint32(k.table), uint64(k.start.Token)^1<<63, k.start.Key)
}

func (k taskKey) compare(o taskKey) int {
	return cmp.Or(cmp.Compare(k.table, o.table), k.start.Compare(o.start))
}

// Append writes the record's bytes.
func (r *Record) Append(dst []byte) []byte {
	if r.Range.HasKeys() {
		dst = append(dst, keysVersion)
		for _, key := range []string{r.Range.After, r.Range.Through} {
			dst = append(binary.AppendUvarint(dst, uint64(len(key))), key...)
		}
	}
	le := binary.LittleEndian
	dst = le.AppendUint32(append(dst, recordVersion), uint32(r.Table))
	for _, v := range []int64{int64(r.Range.Start), int64(r.Range.End), int64(r.Owners), millis(r.Agreed), millis(r.Compared)} {
		dst = le.AppendUint64(dst, uint64(v))
	}
	for _, v := range []uint64{r.Rows, r.Partitions, r.Sent, r.Received, r.TotalRows, r.TotalSent, r.TotalReceived} {
		dst = binary.AppendUvarint(dst, v)
	}
	problem := r.Problem[:min(len(r.Problem), maxProblem)]
	return append(binary.AppendUvarint(dst, uint64(len(problem))), problem...)
}

// DecodeRecord reads a record.
func DecodeRecord(b []byte) (r Record, err error) {
	in := fields.Reader{Rest: b, Invalid: errRecord}
	if len(b) > 0 && b[0] == keysVersion {
		in.Byte("version")
		r.Range.After = in.Text("first key")
		r.Range.Through = in.Text("last key")
	}
	if b = in.Take("length", recordFixed); in.Err != nil {
		return r, in.Err
	}
	if b[0] != recordVersion {
		return r, fmt.Errorf("%w: version %d, expected %d", errRecord, b[0], recordVersion)
	}
	le := binary.LittleEndian
	r.Table = row.StorageID(le.Uint32(b[1:]))
	r.Range.Start, r.Range.End = vnodes.Token(le.Uint64(b[5:])), vnodes.Token(le.Uint64(b[13:]))
	r.Owners = le.Uint64(b[21:])
	r.Agreed, r.Compared = atMillis(int64(le.Uint64(b[29:]))), atMillis(int64(le.Uint64(b[37:])))
	for _, v := range []*uint64{&r.Rows, &r.Partitions, &r.Sent, &r.Received, &r.TotalRows, &r.TotalSent, &r.TotalReceived} {
		*v = in.Uvarint("count", math.MaxUint64)
	}
	r.Problem = string(in.Take("problem", int(in.Uvarint("length of the problem", maxProblem))))
	return r, in.End("record")
}

// ownersOf is a fingerprint of a range's owners, in ring order.
func ownersOf(owners []*vnodes.Node) uint64 {
	h := fnv.New64a()
	for _, n := range owners {
		h.Write(n.ID[:])
	}
	return h.Sum64()
}

// millis of the zero time is 0.
func millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// atMillis has one zero time, so that records compare with ==.
func atMillis(ms int64) time.Time {
	if t := time.UnixMilli(ms); ms != 0 && !t.IsZero() {
		return t
	}
	return time.Time{}
}

// load reads the stored records. One that can't be read is dropped: its range counts as never compared.
func (r *Repairer) load() error {
	r.mu.records = map[taskKey]Record{}
	return r.System.ScanSystem(recordPrefix, func(key string, value []byte) bool {
		rec, err := DecodeRecord(value)
		if err != nil {
			r.Logger.Warn("cannot read a repair record; its range is treated as never repaired", "key", key, "why", err)
			return true
		}
		r.mu.records[taskKey{rec.Table, rec.Range.Lower()}] = rec
		return true
	})
}

// storedAtOnce bounds the records that are written together, far below what the store takes as one: after a DROP of many tables there may be a million.
var storedAtOnce = sizes.Vary("antientropy.storedAtOnce", 4096, 16)

// store writes the records that changed. What fails is written the next time: nobody waits for it.
func (r *Repairer) store() {
	r.storing.Lock() // or an older record could be written behind a newer one
	defer r.storing.Unlock()
	r.mu.Lock()
	changed := slices.SortedFunc(maps.Keys(r.mu.dirty), taskKey.compare) // so that runs of a simulation write the same
	r.mu.Unlock()
	for some := range slices.Chunk(changed, storedAtOnce) {
		if err := r.System.PutSystem(r.takeDirty(some)...); err != nil {
			r.mu.Lock()
			for _, k := range some {
				r.mu.dirty[k] = true
			}
			r.mu.Unlock()
			if !errors.Is(err, storeapi.ErrClosed) {
				r.Logger.Warn("cannot store repair records yet", "why", err)
			}
			return
		}
	}
}

// takeDirty gives the entries of records as they are now.
func (r *Repairer) takeDirty(keys []taskKey) []storeapi.Pair {
	r.mu.Lock()
	defer r.mu.Unlock()
	pairs := make([]storeapi.Pair, len(keys))
	for i, k := range keys {
		pairs[i].Key = k.name()
		if t := r.mu.tasks[k]; t != nil {
			pairs[i].Value = t.record.Append(nil)
		}
		delete(r.mu.dirty, k)
	}
	if len(r.mu.dirty) == 0 {
		r.mu.dirty = map[taskKey]bool{} // a map doesn't shrink
	}
	return pairs
}

// keepTotals keeps what is known to have been moved: who drove the session may have lost that in a crash, or never have been told, and totals don't go back.
func (r *Record) keepTotals(before *Record) {
	r.TotalRows = max(r.TotalRows, before.TotalRows)
	r.TotalSent = max(r.TotalSent, before.TotalSent)
	r.TotalReceived = max(r.TotalReceived, before.TotalReceived)
}

// told takes another node's record of a range owned here.
func (r *Repairer) told(table row.StorageID, b []byte) error {
	rec, err := DecodeRecord(b)
	if err != nil || rec.Table != table {
		return &rpc.RemoteError{Code: rpc.CodeInvalid, Message: fmt.Sprintf("record of storage %d: %v", rec.Table, err)}
	}
	r.refresh()
	r.take(rec)
	return nil
}

// toldAll is told for many records.
func (r *Repairer) toldAll(records [][]byte) error {
	r.refresh()
	for _, b := range records {
		rec, err := DecodeRecord(b)
		if err != nil {
			return &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()}
		}
		r.take(rec)
	}
	return nil
}

// take keeps a record that another node has sent.
func (r *Repairer) take(rec Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.mu.tasks[taskKey{rec.Table, rec.Range.Lower()}]
	if t == nil || t.rng != rec.Range || t.record.Owners != rec.Owners || rec.Compared.Before(t.record.Compared) {
		return // of another ring or replication, or older
	}
	if rec.Agreed.Before(t.record.Agreed) {
		rec.Agreed = t.record.Agreed
	}
	rec.keepTotals(&t.record)
	t.record, t.cost, t.equal, t.unsettled = rec, Cost{}, nil, false
	if rec.Problem == "" {
		t.settled(rec.Compared, r.pause())
	}
	r.place(t)
	r.mu.dirty[t.key] = true
}
