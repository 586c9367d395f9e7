package eval

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A run charges its request's account through two meters. Run.held follows what operators keep, which also counts
// towards sql_query_memory and makes them spill. Run.scratch is for the values that expressions make of one batch.
//
// Invariant: when the consumer of a batch returns, scratch falls to Run.floor, which is what it was when the batch
// around it was handed on. So a batch's values stay charged for as long as later operators work on them.

const (
	slotBytes = 25 // of one value in a vector, at most, without its text or digits
	// fewVectors are not worth a charge for their slots.
	fewVectors = 8
	// chargeEvery is how many bytes a function makes between two charges.
	chargeEvery = 64 << 10
)

func (x *Run) openMeters() {
	if x.metered || x.Pool == nil {
		return
	}
	x.metered = true
	x.held.Open(x.Ctx, x.Pool.Memory)
	x.scratch.OpenBeside(&x.held)
}

// ChargeBeside has a new run charge the account of a meter, and not that of its context. m may be nil.
func (x *Run) ChargeBeside(m *budget.Meter) {
	if m != nil {
		x.metered = true
		x.held.OpenBeside(m)
		x.scratch.OpenBeside(m)
	}
}

// Charge is Reserve for a function that may run for long: it also fails if the query was cancelled.
func (x *Run) Charge(bytes int) {
	x.Checkpoint()
	x.Reserve(bytes)
}

// Reserve charges for memory until the current batch is done, or fails.
func (x *Run) Reserve(bytes int) {
	if x != nil {
		x.openMeters()
		Check(x.scratch.Charge(bytes))
	}
}

// ReserveSlots charges for so many vectors of n rows.
func (x *Run) ReserveSlots(vectors, n int) {
	if vectors > fewVectors {
		x.Reserve(vectors * n * slotBytes)
	}
}

// chargeHeld charges for what operators have begun to hold.
func (x *Run) chargeHeld() {
	x.openMeters()
	Check(x.held.Charge(max(0, int(x.used)-x.held.Used())))
}

// handOn gives a batch to its consumer, and then releases what was made for it and of it.
func (x *Run) handOn(b *Batch, yield func(*Batch) bool) bool {
	floor := x.floor
	x.floor = x.scratch.Used()
	more := yield(b)
	x.floor = floor
	x.scratch.ReleaseTo(floor)
	return more
}

// DeliverPart passes a part of a batch or buffer to its consumer, and then releases what was made of it. The values of
// the whole stay charged.
func (x *Run) DeliverPart(b *Batch, yield func(*Batch) bool) bool {
	floor := x.floor
	x.floor = x.scratch.Used()
	more := x.handOn(b, yield)
	x.floor = floor
	return more
}

// settle leaves only an expression's result charged, of all that was charged since mark. args is the part of that which
// was charged before the result was made.
func (x *Run) settle(out *Vector, mark, args int) *Vector {
	if x.scratch.Used() == mark {
		return out
	}
	size := out.contentBytes()
	if size < args { // a short part of a long text would keep all of it in memory
		x.Reserve(size)
		for i, s := range out.S {
			out.S[i] = strings.Clone(s)
		}
	}
	x.scratch.ReleaseTo(mark)
	x.Reserve(size)
	return out
}

// contentBytes counts texts and the digits of large decimals.
func (v *Vector) contentBytes() (size int) {
	for _, s := range v.S {
		size += len(s)
	}
	for i := range v.D {
		size += v.D[i].largeBytes()
	}
	return size
}

func (d *Decimal) largeBytes() int {
	if d.large == nil {
		return 0
	}
	return d.bytes()
}

// TextBytes returns an upper bound of the length of value i as text or JSON.
func (v *Vector) TextBytes(i int) int {
	const numberBytes = 48
	switch {
	case v.Class == Decimals:
		return numberBytes + 3*v.D[i].largeBytes() + int(max(v.D[i].scale, -v.D[i].scale))
	case v.Class != Strings || v.Null[i]:
		return numberBytes
	case v.Type.IsText():
		return len(v.S[i])
	case v.Type.Kind == types.Blob:
		return numberBytes + 2*len(v.S[i])
	}
	return v.Type.TextBytes([]byte(v.S[i]))
}

// needs checks that a function can have so much working memory for one value.
func (v *Vector) needs(bytes int) {
	if x := v.maker; x != nil && bytes > chargeEvery {
		mark := x.scratch.Used()
		x.Reserve(bytes)
		x.scratch.ReleaseTo(mark)
	}
}

// Retain returns all batches. They stay charged until the run is closed.
func (x *Run) Retain(rows Rows) (all []*Batch) {
	x.openMeters()
	x.collected.OpenBeside(&x.held)
	for b := range rows {
		if x.scratch.Used() > 0 || x.spilled > 0 { // otherwise they are no larger than what was read or is held
			Check(x.collected.Charge(b.Bytes()))
		}
		all = append(all, b)
	}
	return all
}

// Mark returns what is charged for the values of the current batch, for ReleaseTo.
func (x *Run) Mark() int { return x.scratch.Used() }

// ReleaseTo releases what was charged for values since a Mark.
func (x *Run) ReleaseTo(mark int) { x.scratch.ReleaseTo(mark) }

// OpenMeter opens a meter on the request's account, for memory that does not count towards spilling.
func (x *Run) OpenMeter(m *budget.Meter) { m.OpenBeside(&x.held) }

// Peak is the most memory that the query's operators have held.
func (x *Run) Peak() int64 { return x.peak.Load() }

// Account is the memory that one operator holds.
type Account struct {
	Run  *Run
	Held int64
}

// Grow adds to what the operator holds, or subtracts if bytes is negative. It fails beyond the limits of the Pool.
func (a *Account) Grow(bytes int) {
	x, n := a.Run, int64(bytes)
	a.Held += n
	x.used += n
	root := x.root()
	used := root.all.Add(n)
	if used > root.peak.Load() {
		root.peak.Store(used)
	}
	switch all := x.Pool.used.Add(n); {
	case n <= 0:
	case used > x.Pool.Query:
		Failf("%w (sql_query_memory: %d MiB); select fewer rows or columns, or raise the setting", ErrMemory, x.Pool.Query>>20)
	case all > x.Pool.Total:
		Failf("%w (sql_memory: %d MiB); try again later", ErrBusy, x.Pool.Total>>20)
	}
	if n > 0 {
		x.chargeHeld()
	} else {
		x.held.ReleaseTo(int(x.used))
	}
}

// Free releases all that the operator holds.
func (a *Account) Free() { a.Grow(int(-a.Held)) }

// spillBytes is the size beyond which an operator spills, however much memory its query may use. Unlike a small
// sql_query_memory, a small value refuses no query.
var spillBytes = sizes.Vary[int64]("eval.spillBytes", 1<<40, 128)

// Tight reports whether the operator should spill: it holds a quarter of the query's memory, or half of the memory is
// in use and the operator holds enough to matter.
func (a *Account) Tight() bool {
	p := a.Run.Pool
	return p.Disk > 0 && (a.Held > min(p.Query/4, spillBytes) ||
		a.Held > p.Query/32 && (a.Run.InUse() > p.Query/2 || p.used.Load() > p.Total/2))
}
