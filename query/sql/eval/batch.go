package eval

// Batch is N rows. Cols is indexed by the columns' numbers, and nil for those that aren't there.
type Batch struct {
	N    int
	Cols []*Vector

	packed *packedBatch // of a batch of ScanPacked; else nil
}

// fewColumns share one allocation with their batch.
const fewColumns = 15

// NewBatch returns a batch of n rows whose columns are all nil.
func NewBatch(n, columns int) *Batch {
	if columns > fewColumns {
		return &Batch{N: n, Cols: make([]*Vector, columns)}
	}
	narrow := &struct {
		Batch
		room [fewColumns]*Vector
	}{}
	narrow.N, narrow.Cols = n, narrow.room[:columns]
	return &narrow.Batch
}

// Put sets a column of a batch that is being made.
func (b *Batch) Put(column int, v *Vector) {
	if more := column + 1 - len(b.Cols); more > 0 {
		b.Cols = append(b.Cols, make([]*Vector, more)...)
	}
	b.Cols[column] = v
}

// MapColumns makes a batch of n rows of what f gives for each column.
func (b *Batch) MapColumns(n int, f func(*Vector) *Vector) *Batch {
	out := NewBatch(n, len(b.Cols))
	for c, v := range b.Cols {
		if v != nil {
			out.Cols[c] = f(v)
		}
	}
	return out
}

// Only gives a new batch that shares some of the columns.
func (b *Batch) Only(need Set) *Batch {
	out := NewBatch(b.N, len(b.Cols))
	for c, v := range b.Cols {
		if v != nil && need.Has(c) {
			out.Cols[c] = v
		}
	}
	return out
}

// AddColumns adds the columns of o to a batch that is being made.
func (b *Batch) AddColumns(o *Batch) *Batch {
	for c, v := range o.Cols {
		if v != nil {
			b.Put(c, v)
		}
	}
	return b
}

// Pick copies some rows. A negative row number gives NULLs.
func (b *Batch) Pick(rows []int32) *Batch {
	return b.MapColumns(len(rows), func(v *Vector) *Vector { return v.Pick(rows) })
}

// Slice gives some rows, without a copy.
func (b *Batch) Slice(from, to int) *Batch {
	return b.MapColumns(to-from, func(v *Vector) *Vector { return v.Slice(from, to) })
}

// EachPiece gives a long batch in ones of the usual length, and reports whether more are wanted.
func (b *Batch) EachPiece(yield func(*Batch) bool) bool {
	for at := 0; at < b.N; at += BatchRows {
		if !yield(b.Slice(at, min(at+BatchRows, b.N))) {
			return false
		}
	}
	return true
}

// Append copies the rows of o to the end of the batch, and charges an account for them.
func (b *Batch) Append(o *Batch, a *Account) {
	a.Grow(o.Bytes())
	if b.Cols == nil {
		b.Cols = o.MapColumns(0, func(v *Vector) *Vector { return NewVector(v.Type, 0) }).Cols
	}
	for c, v := range b.Cols {
		if v != nil {
			v.extend(a.Run, o.Cols[c])
		}
	}
	b.N += o.N
}

// Bytes is what keeping the rows costs, with a row number for each.
func (b *Batch) Bytes() int {
	n := 4 * b.N
	for _, v := range b.Cols {
		if v != nil {
			n += v.Bytes()
		}
	}
	return n
}

// UpTo gives 0 to n-1.
func UpTo(n int) []int32 {
	rows := make([]int32, n)
	fillAscending(rows, 0)
	return rows
}

// ascending is 0, 1, 2, …, for the rows of a page.
var ascending = func() (list [4 * MaxBatchRows]int32) {
	for i := range list {
		list[i] = int32(i)
	}
	return list
}()

func fillAscending(rows []int32, first int) {
	for i := copy(rows, ascending[min(first, len(ascending)):]); i < len(rows); i++ {
		rows[i] = int32(first + i)
	}
}

// PickAscending gives rows that are in rising order and distinct, without a copy if they are all.
func (b *Batch) PickAscending(rows []int32) *Batch {
	if len(rows) == b.N {
		return b
	}
	return b.Pick(rows)
}

var batchOfZeros [MaxBatchRows]int32

// Zeros gives n zeros that nobody may change.
func Zeros(n int) []int32 {
	if n <= MaxBatchRows {
		return batchOfZeros[:n]
	}
	return make([]int32, n)
}
