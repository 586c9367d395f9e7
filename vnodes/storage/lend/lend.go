// Package lend stands between the store and Pebble's iterators and values, whose bytes are only lent. In tests it
// spoils those bytes when the loan ends, so that code which keeps them fails. Start reading at Iter.
package lend

import (
	"bytes"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// Iterator is what the store uses of a *pebble.Iterator. A key or a value is valid until the iterator moves or is closed.
type Iterator interface {
	First() bool
	Last() bool
	Next() bool
	NextPrefix() bool
	Prev() bool
	PrevWithLimit(limit []byte) pebble.IterValidityState
	SeekGE(key []byte) bool
	SeekGEWithLimit(key, limit []byte) pebble.IterValidityState
	SeekLT(key []byte) bool
	SeekLTWithLimit(key, limit []byte) pebble.IterValidityState
	SeekPrefixGE(key []byte) bool
	SetBounds(lower, upper []byte)
	Close() error

	Key() []byte
	Value() []byte
	ValueAndErr() ([]byte, error)
	LazyValue() pebble.LazyValue

	Valid() bool
	Error() error
	Stats() pebble.IteratorStats
	ResetStats()
	Clone(pebble.CloneOptions) (*pebble.Iterator, error)
}

// Iter takes the results of NewIter or Clone. A release gets Pebble's iterator itself, and a test a spoilingIterator.
func Iter(it *pebble.Iterator, err error) (Iterator, error) {
	switch {
	case err != nil:
		return nil, err
	case buffers.Spoiling():
		return &spoilingIterator{Iterator: it}, nil
	}
	return it, nil
}

// Value takes the results of Get. In a test, closing the value spoils it.
func Value(value []byte, closer io.Closer, err error) ([]byte, io.Closer, error) {
	if err != nil || !buffers.Spoiling() {
		return value, closer, err
	}
	if _, spoils := closer.(*keys.ValueMerger); spoils {
		return value, closer, nil
	}
	lent := &lentValue{bytes.Clone(value), closer}
	return lent.value, lent, nil
}

type lentValue struct {
	value []byte
	owner io.Closer
}

// Close implements io.Closer.
func (v *lentValue) Close() error {
	buffers.Spoil(v.value)
	return v.owner.Close()
}

// spoilingIterator lends copies of Pebble's keys and values, and spoils them when it moves. The originals are in blocks
// that others read too, and that mostly stay intact long after a move.
type spoilingIterator struct {
	*pebble.Iterator
	lent     []byte   // the copies since the last move
	outgrown [][]byte // those of them that lent had before it grew
}

func (it *spoilingIterator) lend(b []byte) []byte {
	if len(b) == 0 {
		return b
	}
	if len(b) > cap(it.lent)-len(it.lent) {
		it.outgrown = append(it.outgrown, it.lent)
		it.lent = make([]byte, 0, 2*(len(it.lent)+len(b)))
	}
	start := len(it.lent)
	it.lent = append(it.lent, b...)
	return slices.Clip(it.lent[start:])
}

// moved spoils what was lent, and passes on the result of a move. It follows the move, whose key may be a lent one.
func moved[R any](it *spoilingIterator, result R) R {
	for _, b := range it.outgrown {
		buffers.Spoil(b)
	}
	buffers.Spoil(slices.Clip(it.lent))
	it.lent, it.outgrown = it.lent[:0], nil
	return result
}

func (it *spoilingIterator) Key() []byte   { return it.lend(it.Iterator.Key()) }
func (it *spoilingIterator) Value() []byte { return it.lend(it.Iterator.Value()) }

func (it *spoilingIterator) ValueAndErr() ([]byte, error) {
	value, err := it.Iterator.ValueAndErr()
	return it.lend(value), err
}

func (it *spoilingIterator) LazyValue() pebble.LazyValue {
	v := it.Iterator.LazyValue()
	v.ValueOrHandle = it.lend(v.ValueOrHandle)
	return v
}

func (it *spoilingIterator) First() bool          { return moved(it, it.Iterator.First()) }
func (it *spoilingIterator) Last() bool           { return moved(it, it.Iterator.Last()) }
func (it *spoilingIterator) Next() bool           { return moved(it, it.Iterator.Next()) }
func (it *spoilingIterator) NextPrefix() bool     { return moved(it, it.Iterator.NextPrefix()) }
func (it *spoilingIterator) Prev() bool           { return moved(it, it.Iterator.Prev()) }
func (it *spoilingIterator) SeekGE(k []byte) bool { return moved(it, it.Iterator.SeekGE(k)) }
func (it *spoilingIterator) SeekLT(k []byte) bool { return moved(it, it.Iterator.SeekLT(k)) }
func (it *spoilingIterator) Close() error         { return moved(it, it.Iterator.Close()) }

func (it *spoilingIterator) SeekPrefixGE(key []byte) bool {
	return moved(it, it.Iterator.SeekPrefixGE(key))
}

func (it *spoilingIterator) PrevWithLimit(limit []byte) pebble.IterValidityState {
	return moved(it, it.Iterator.PrevWithLimit(limit))
}

func (it *spoilingIterator) SeekGEWithLimit(key, limit []byte) pebble.IterValidityState {
	return moved(it, it.Iterator.SeekGEWithLimit(key, limit))
}

func (it *spoilingIterator) SeekLTWithLimit(key, limit []byte) pebble.IterValidityState {
	return moved(it, it.Iterator.SeekLTWithLimit(key, limit))
}

func (it *spoilingIterator) SetBounds(lower, upper []byte) {
	it.Iterator.SetBounds(lower, upper)
	moved(it, false)
}
