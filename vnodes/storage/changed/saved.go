package changed

import (
	"encoding/binary"
	"slices"
)

// A saved log has these bytes. Each release refuses other versions.
//
//	| version u64 BE = 2 | end | eras | each era: at, version | the coarse run | the exact run |     numbers are uvarints
//	run  | entries | each changeEntry: at, fromBytes, length of its keys, keys |
const savedVersion = 2

// Encode returns the bytes of the log, which it coarsens to about some bytes at most.
func (s State) Encode(most int) []byte {
	b := binary.BigEndian.AppendUint64(nil, savedVersion)
	put := func(numbers ...uint64) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
	}
	put(s.End, uint64(len(s.eras)))
	for _, e := range s.eras {
		put(e.at, e.version)
	}
	for _, r := range s.shrunk(most) {
		b = slices.Grow(b, r.bytes())
		put(uint64(len(r.entries)))
		for i, e := range r.entries {
			put(e.at, uint64(e.fromBytes), uint64(len(r.keysOf(i))))
			b = append(b, r.keysOf(i)...)
		}
	}
	return b
}

// Decode returns nil for another version. Pebble's checksums cover the bytes.
func Decode(b []byte) *Log {
	if len(b) < 8 || binary.BigEndian.Uint64(b) != savedVersion {
		return nil
	}
	b, ok := b[8:], true
	next := func() uint64 {
		number, n := binary.Uvarint(b)
		b, ok = b[max(n, 0):], ok && n > 0
		return number
	}
	c := &Log{state: State{End: next()}, borrowed: true}
	for n := next(); n > 0 && ok; n-- {
		c.state.eras = append(c.state.eras, era{next(), next()})
	}
	for range 2 {
		var l changeList
		for n := next(); n > 0; n-- {
			at, fromBytes, size := next(), next(), next()
			if fromBytes >= size || size > uint64(len(b)) {
				return nil
			}
			l.begin(at, int(fromBytes))
			l.keys, b = append(l.keys, b[:size]...), b[size:]
		}
		c.state.runs = append(c.state.runs, newChangeRun(l))
	}
	if !ok || len(b) > 0 || len(c.state.eras) == 0 {
		return nil
	}
	return c
}
