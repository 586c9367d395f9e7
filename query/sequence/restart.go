package sequence

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A transaction may be rolled back, so its RESTART moves a sequence's row back only after COMMIT. Until then it counts by
// itself through the numbers that were given before, and other sessions continue from the row.

// Rewinds are the positions of the sequences that one transaction has restarted. Safe for concurrent use.
type Rewinds struct {
	mu   sync.Mutex
	list []*rewind // the last one of a sequence counts
}

type rewind struct {
	table   [16]byte
	column  string
	next    int64
	shared  int64         // the first number that other sessions may get
	storage row.StorageID // if it is set, the rewind ends when the table is truncated, like restart_after
	ended   bool          // the transaction continues from the row
}

// Empty reports whether the transaction has restarted no sequence.
func (w *Rewinds) Empty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.list) == 0
}

// ifRewound calls use if the transaction has its own position in a sequence, and reports whether it has.
func (x *Sequences) ifRewound(t *schema.Table, c *schema.Column, use func(*rewind)) bool {
	if x.draft == nil {
		return false
	}
	w := x.draft.Rewinds()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range slices.Backward(w.list) {
		if r.table == t.ID && r.column == columnKey(c) {
			holds := !r.ended && cmp.Or(r.storage, t.Storage) == t.Storage
			if holds {
				use(r)
			}
			return holds
		}
	}
	return false
}

// Rewind makes the transaction's Set move a sequence back only at COMMIT. A rollback must call undo, also after an
// error. Without a draft it does nothing.
func (x *Sequences) Rewind(ctx context.Context, t *schema.Table, c *schema.Column) (undo func(), err error) {
	if x.draft == nil {
		return func() {}, nil
	}
	w, r := x.draft.Rewinds(), &rewind{table: t.ID, column: columnKey(c)}
	r.shared, err = x.node.recall(ctx, t, c)
	w.mu.Lock()
	defer w.mu.Unlock()
	r.next, w.list = r.shared, append(w.list, r)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.list = slices.DeleteFunc(w.list, func(other *rewind) bool { return other == r })
	}, err
}

// recall makes all nodes give up their blocks, and returns the number that the sequence continues with.
func (s *allocator) recall(ctx context.Context, t *schema.Table, c *schema.Column) (first int64, err error) {
	b := s.blockOf(sequenceID{t.Storage, columnKey(c)})
	b.turn <- struct{}{}
	home, err := s.swap(ctx, t, c, func(next *int64) (_ int64, err error) {
		if next == nil {
			first, err = s.start(ctx, s.committed().Current(t), c)
		} else if first = *next; s.holds(b, t, c) && b.end == first { // the rest of this node's block leaves no gap
			first = b.next
		}
		return first, err
	})
	b.end = b.next
	<-b.turn
	if err != nil {
		return 0, err
	}
	return first, s.revoke(ctx, home)
}

// moveRewound sets the transaction's own position. Once that reaches the numbers which others may get, it shares the
// row again.
func (x *Sequences) moveRewound(ctx context.Context, t *schema.Table, c *schema.Column, r *rewind, next int64) error {
	reversed := numbersOf(t, c).Increment > 0 != (numbersOf(x.node.committed().Current(t), c).Increment > 0)
	if !reversed && !IsBehind(t, c, next, r.shared) {
		ctx, cancel := context.WithTimeout(ctx, reserveTimeout)
		defer cancel()
		if err := x.Raise(ctx, t, c, next); err != nil {
			return err
		}
		r.ended = true
	}
	r.next = next
	return nil
}

// CommitRewinds moves sequences back after their transaction has committed. It returns a warning for the client, or "".
// catalog is the transaction's.
func (x *Sequences) CommitRewinds(ctx context.Context, catalog *schema.Catalog) (warning string) {
	if x.draft.Rewinds().Empty() {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reserveTimeout)
	defer cancel()
	for _, k := range catalog.Keyspaces {
		for _, t := range k.Tables.Sorted() {
			for _, c := range ColumnsOf(t) {
				x.ifRewound(t, c, func(r *rewind) {
					if err := x.node.set(ctx, t, c, r.next); err != nil {
						warning = fmt.Sprintf("the transaction has committed, but the sequence of %s may continue with its "+
							"old numbers (%v): restart it again", t.Name, err)
					}
				})
			}
		}
	}
	return warning
}
