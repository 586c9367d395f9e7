package colcodec

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/bits"
	"slices"
	"unsafe"
)

// MaxDictionary is the number of distinct texts up to which a section has a dictionary.
const MaxDictionary = 4096

// Texts writes a section of texts, or of any other bytes.
//
//	| textsPlain u8 | list of the rows' texts |
//	| textsDictionary u8 | entries uvarint | list of the entries | each row's entry, packed |
//	list: | lengths, packed | compressed (compress.go): the texts, one after the other |
//
// The first entry of a dictionary is empty, and stands for NULL. An empty text has an entry of its own.
func (w *Writer) Texts(values []string) { w.TextsWithin(values, MaxDictionary) }

// TextsWithin is Texts with a dictionary only if there are at most so many distinct texts.
func (w *Writer) TextsWithin(values []string, distinct int) {
	w.checkRows(len(values))
	codes, room := intLists.take(len(values)), textLists.take(1+max(0, min(distinct, MaxDictionary, len(values))))
	defer intLists.release(codes)
	defer textLists.release(room)
	defer clear(*room)
	if entries := w.dictionaryOf(values, *room, *codes); entries != nil {
		w.out = binary.AppendUvarint(append(w.out, textsDictionary), uint64(len(entries)))
		w.list(entries, nil)
		w.out = appendPacked(w.out, *codes)
		return
	}
	w.out = append(w.out, textsPlain)
	w.list(values, w.nulls)
}

// textSeed keeps users from choosing texts that collide. The bytes of a chunk don't depend on it.
var textSeed = maphash.MakeSeed()

// slotsFor returns an empty hash table for the codes of so many texts. It uses linear probing, and 0 is free.
func slotsFor(texts int) []uint16 { return make([]uint16, 2<<bits.Len(uint(texts))) }

// dictionaryOf sets each row's code. It returns nil if there is no room for all entries.
func (w *Writer) dictionaryOf(values, room []string, codes []int64) (entries []string) {
	slots := slotsFor(len(room) - 1)
	mask := uint64(len(slots) - 1)
	entries = append(room[:0], "")
	for i, s := range values {
		if w.isNull(i) {
			codes[i] = 0
			continue
		}
		at := maphash.String(textSeed, s) & mask
		for slots[at] != 0 && entries[slots[at]] != s {
			at = (at + 1) & mask
		}
		slot := &slots[at]
		if *slot == 0 {
			if len(entries) == len(room) {
				return nil
			}
			*slot, entries = uint16(len(entries)), append(entries, s)
		}
		codes[i] = int64(*slot)
	}
	return entries
}

func (w *Writer) list(texts []string, nulls []bool) {
	room := intLists.take(len(texts))
	defer intLists.release(room)
	lengths, total := *room, 0
	clear(lengths)
	for i, s := range texts {
		if nulls == nil || !nulls[i] {
			lengths[i] = int64(len(s))
			total += len(s)
		}
	}
	if total > MaxTextBytes {
		panic(fmt.Sprintf("colcodec: %d bytes of text in one section", total))
	}
	joined := byteLists.take(total)
	defer byteLists.release(joined)
	all := (*joined)[:0]
	for i, s := range texts {
		all = append(all, s[:lengths[i]]...)
	}
	w.out = w.compression.append(appendPacked(w.out, lengths), all)
}

// Texts is a section of texts. It keeps nothing of the chunk's bytes.
type Texts struct {
	// Entry i is All[Offsets[i]:Offsets[i+1]]. Without a dictionary, the entries are the rows.
	All     string
	Offsets []uint32

	codes *packed // nil: there is no dictionary

	// Only a spliced dictionary has these.
	slots []uint16 // finds the entries by their texts
	added int      // the bytes of All that splices have added
}

// Texts opens the next section.
func (r *Reader) Texts() *Texts {
	encoding := r.in.Byte()
	if encoding == textsPlain {
		return r.list(r.Rows)
	}
	r.in.Require(encoding == textsDictionary)
	entries := r.in.Count(MaxDictionary + 1)
	c := r.list(entries)
	codes := r.packed(r.Rows)
	var buffer [256]int64
	for at := 0; at < r.Rows && !r.in.Damaged; at += len(buffer) {
		part, largest := buffer[:min(len(buffer), r.Rows-at)], uint64(0)
		read(&codes, part, at)
		for _, code := range part {
			largest = max(largest, uint64(code))
		}
		r.in.Require(largest < uint64(entries))
	}
	r.in.Require(entries > 0)
	codes.codes = slices.Clone(codes.codes)
	c.codes = &codes
	return c
}

func (r *Reader) list(n int) *Texts {
	c, lengths := &Texts{}, r.packed(n)
	if r.in.Damaged {
		return c
	}
	c.Offsets = make([]uint32, n+1)
	var buffer [256]int64
	total := int64(0)
	for at := 0; at < n; at += len(buffer) {
		part := buffer[:min(len(buffer), n-at)]
		read(&lengths, part, at)
		for i, length := range part {
			if length < 0 || length > MaxTextBytes-total {
				r.in.Damaged = true
				return c
			}
			total += length
			c.Offsets[at+i+1] = uint32(total)
		}
	}
	all := r.decompressed(int(total))
	c.All = unsafe.String(unsafe.SliceData(all), len(all)) // nothing else points to these bytes
	return c
}

// HasDictionary reports whether the entries are the distinct texts.
func (c *Texts) HasDictionary() bool { return c.codes != nil }

// PickCodes sets dst[i] to the dictionary entry of rows[i]. The rows ascend. REQUIRES: HasDictionary.
func (c *Texts) PickCodes(dst, rows []int32) { pick(c.codes, dst, rows) }

// Entries sets dst[i] to the text of entries[i].
func (c *Texts) Entries(dst []string, entries []int32) {
	for i, e := range entries {
		dst[i] = c.All[c.Offsets[e]:c.Offsets[e+1]]
	}
}

// Pick sets dst[i] to the text of rows[i]. The rows ascend.
func (c *Texts) Pick(dst []string, rows []int32) {
	if c.HasDictionary() {
		codes := make([]int32, len(rows))
		c.PickCodes(codes, rows)
		rows = codes
	}
	c.Entries(dst, rows)
}

// Bytes is the memory that the section holds, without the NULLs.
func (c *Texts) Bytes() int {
	n := len(c.All) + 4*len(c.Offsets) + 2*len(c.slots)
	if c.codes != nil {
		n += len(c.codes.codes)
	}
	return n
}
