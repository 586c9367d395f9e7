package merkle

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fields"
	"github.com/nodedb/nodedb/vnodes/row"
)

// The bytes of intervals, sums and hashes (uvarints, 8-byte words little-endian). Bounds are written against the bound before them, since most
// differ little: tokens ascend, and cuts inside a partition share its key.
//
//	intervals | n | n x interval |
//	interval  | Lower bound | Upper bound | pieces: 2*Even, or 2*len(Cuts)+1 | Cuts |
//	bound     | kind u8 | token minus the token before, mod 2^64 | [key length, key] | [clustering length, clustering] |
//	          kind 0 BehindToken, 1 BehindPartition, 2 BehindRow, 3 BehindRow of the partition of the bound before: clustering only
//	sums      | n | n x (items, [hash 8 bytes if items > 0]) |
//	lists     | n | n x (length, length x hash 8 bytes) |
const (
	// MaxIntervals bounds the intervals of a message, and MaxPieces their pieces together.
	MaxIntervals = 1 << 12
	MaxPieces    = 1 << 16
	// MaxHashes bounds the hashes of a message.
	MaxHashes = 1 << 18

	sameKey = 3 // BehindRow without token and key
)

// AppendBound writes a bound against the one before it.
func AppendBound(dst []byte, b, before *Bound) []byte {
	if b.Kind == BehindRow && before.Kind == BehindRow && b.Token == before.Token && bytes.Equal(b.Key, before.Key) {
		return appendBytes(append(dst, sameKey), b.Clustering)
	}
	dst = binary.AppendUvarint(append(dst, byte(b.Kind)), uint64(b.Token)-uint64(before.Token))
	if b.Kind >= BehindPartition {
		dst = appendBytes(dst, b.Key)
	}
	if b.Kind == BehindRow {
		dst = appendBytes(dst, b.Clustering)
	}
	return dst
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// origin is the bound before the first.
var origin = AtToken(vnodes.MinToken)

// AppendIntervals writes intervals, which should ascend.
func AppendIntervals(dst []byte, ivs []Interval) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ivs)))
	before := &origin
	for i := range ivs {
		iv := &ivs[i]
		dst = AppendBound(dst, &iv.Lower, before)
		dst = AppendBound(dst, &iv.Upper, &iv.Lower)
		before = &iv.Upper
		if iv.Even > 1 {
			dst = binary.AppendUvarint(dst, uint64(iv.Even)<<1)
			continue
		}
		dst = binary.AppendUvarint(dst, uint64(len(iv.Cuts))<<1|1)
		last := &iv.Lower
		for j := range iv.Cuts {
			dst = AppendBound(dst, &iv.Cuts[j], last)
			last = &iv.Cuts[j]
		}
	}
	return dst
}

// AppendSums writes sums.
func AppendSums(dst []byte, sums []Sum) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(sums)))
	for _, s := range sums {
		if dst = binary.AppendUvarint(dst, s.Items); s.Items > 0 {
			dst = binary.LittleEndian.AppendUint64(dst, s.Hash)
		}
	}
	return dst
}

// AppendLists writes lists of hashes.
func AppendLists(dst []byte, lists [][]uint64) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(lists)))
	for _, l := range lists {
		dst = binary.AppendUvarint(dst, uint64(len(l)))
		for _, h := range l {
			dst = binary.LittleEndian.AppendUint64(dst, h)
		}
	}
	return dst
}

// decoder reads; the first failure sticks.
type decoder struct{ fields.Reader }

func newDecoder(b []byte) decoder { return decoder{fields.Reader{Rest: b, Invalid: ErrInvalid}} }

func (d *decoder) uvarint() uint64 { return d.Uvarint("number", math.MaxUint64) }

// count reads a number of things that take at least size bytes each, at most limit.
func (d *decoder) count(size int, limit uint64) int {
	n := d.Uvarint("count", limit)
	if n*uint64(size) > uint64(len(d.Rest)) {
		d.Fail("count")
		return 0
	}
	return int(n)
}

// bytes gives a view, which is nil only after a failure.
func (d *decoder) bytes(limit int) []byte { return d.Take("key", d.count(1, uint64(limit))) }

func (d *decoder) word() uint64 {
	if b := d.Take("hash", 8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) bound(before *Bound) Bound {
	kind := d.Byte("bound")
	if kind == sameKey {
		if before.Kind != BehindRow {
			d.Fail("bound: it shares no key")
			return Bound{}
		}
		return Bound{Kind: BehindRow, Token: before.Token, Key: before.Key, Clustering: d.bytes(row.MaxClusteringBytes)}
	}
	if kind > sameKey {
		d.Fail("kind of bound")
		return Bound{}
	}
	b := Bound{Kind: BoundKind(kind), Token: vnodes.Token(uint64(before.Token) + d.uvarint())}
	if b.Kind >= BehindPartition {
		b.Key = d.bytes(row.MaxKeyBytes)
	}
	if b.Kind == BehindRow {
		b.Clustering = d.bytes(row.MaxClusteringBytes)
	}
	return b
}

func (d *decoder) interval(before *Bound) (iv Interval) {
	iv.Lower = d.bound(before)
	iv.Upper = d.bound(&iv.Lower)
	if d.Err == nil && iv.Lower.Compare(&iv.Upper) >= 0 {
		d.Fail("interval: it ends before it begins")
	}
	pieces := d.uvarint()
	if pieces&1 == 0 {
		if pieces>>1 < 2 || pieces>>1 > MaxRoot || !iv.Tokens() {
			d.Fail("number of even parts")
			return iv
		}
		iv.Even = int(pieces >> 1)
		return iv
	}
	if pieces>>1 > Fanout {
		d.Fail("number of cuts")
		return iv
	}
	last := &iv.Lower
	for range pieces >> 1 {
		iv.Cuts = append(iv.Cuts, d.bound(last))
		next := &iv.Cuts[len(iv.Cuts)-1]
		if d.Err != nil || last.Compare(next) >= 0 || next.Compare(&iv.Upper) >= 0 {
			d.Fail("order of cuts")
			return iv
		}
		last = next
	}
	return iv
}

// DecodeIntervals reads intervals in place, checks every invariant of theirs, and that they ascend.
func DecodeIntervals(b []byte) ([]Interval, error) {
	d := newDecoder(b)
	n := d.count(4, MaxIntervals)
	ivs := make([]Interval, 0, min(n, 64))
	before, pieces := &origin, 0
	for range n {
		iv := d.interval(before)
		if d.Err == nil && before.Compare(&iv.Lower) > 0 {
			d.Fail("order of intervals")
		}
		if pieces += iv.Pieces(); pieces > MaxPieces {
			d.Fail("number of pieces")
		}
		if d.Err != nil {
			return nil, d.Err
		}
		ivs = append(ivs, iv)
		upper := iv.Upper
		before = &upper
	}
	return ivs, d.End("intervals")
}

// DecodeBound reads one bound that stands alone.
func DecodeBound(b []byte) (Bound, error) {
	d := newDecoder(b)
	bound := d.bound(&origin)
	return bound, d.End("bound")
}

// EncodeBound writes one bound that stands alone.
func EncodeBound(b *Bound) []byte { return AppendBound(nil, b, &origin) }

// DecodeSums reads sums.
func DecodeSums(b []byte) ([]Sum, error) {
	d := newDecoder(b)
	sums := make([]Sum, d.count(1, MaxPieces))
	for i := range sums {
		if sums[i].Items = d.uvarint(); sums[i].Items > 0 {
			sums[i].Hash = d.word()
		}
	}
	return sums, d.End("sums")
}

// DecodeLists reads lists of hashes.
func DecodeLists(b []byte) ([][]uint64, error) {
	d := newDecoder(b)
	lists := make([][]uint64, d.count(1, MaxIntervals))
	for i := range lists {
		n := d.count(8, MaxHashes)
		if n == 0 {
			continue
		}
		lists[i] = make([]uint64, n)
		for j := range lists[i] {
			lists[i][j] = d.word()
		}
	}
	return lists, d.End("lists")
}
