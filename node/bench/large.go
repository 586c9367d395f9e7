package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
)

// The large table holds 3 GB that don't compress, which is more than a database's own caches hold.
const (
	largeRows     = 3_000_000
	largeBytes    = 1000
	largeWarm     = 5       // its reads warm up so many times as long as those of other tables
	largeWarmRows = 100_000 // its rows while a system that has just started warms up
)

var largeTable = &Table{
	Name: "large", Keys: []string{"id bigint"}, Primary: "(id))", Fields: []string{"v"}, Type: "blob", key: numberKey,
	random: true,
}

// fills reports whether the workload measures the writing of its rows. It ends with the last row, not after a time.
func (w *Workload) fills() bool { return w.Table == largeTable && w.Mix[0].Kind == insert }

func (w *Workload) onlyReads() bool { return len(w.Mix) == 1 && w.Mix[0].Kind == read }

// leavesRowsFor reports whether next can use the rows of this workload, which ran just before it.
func (w *Workload) leavesRowsFor(next *Workload) bool {
	if next.Table == w.Table && next.Rows == w.Rows && next.onlyReads() {
		return w.fills() || w.onlyReads()
	}
	return searchesIndexes(w) && searchesIndexes(next)
}

// fill measures the writing of all rows. With Options.Settle, its cost includes the compactions that follow.
func (r *run) fill(ctx context.Context) ([]Result, error) {
	if err := r.meter.settle(ctx, r.w.Name, r.o.Settle, r.say); err != nil {
		return nil, err
	}
	inFlight := slices.Max(r.o.InFlight)
	r.space = newRowSpace(0)
	r.makeWorkers(inFlight)
	before := r.meter.read()
	res, err := r.phase(ctx, "", r.w.Mix, 0, r.rows, r.o.Rate)
	res.InFlight = inFlight
	if err == nil && r.o.Settle > 0 {
		err = r.meter.settle(ctx, r.w.Name, r.o.Settle, r.say)
		res.ServerCPU = perOp(r.meter.read().since(before).server, res.Ops)
	}
	return []Result{*res}, err
}

// appendRandom appends the largeBytes random bytes that follow from a seed.
func appendRandom(buf []byte, seed uint64) []byte {
	for i := range uint64(largeBytes / 8) {
		buf = binary.LittleEndian.AppendUint64(buf, mix(seed+i*fieldStep))
	}
	return buf
}

// checkRandom returns an error unless appendRandom made the value from this seed.
func checkRandom(value []byte, seed uint64) error {
	var want [largeBytes]byte
	if !bytes.Equal(value, appendRandom(want[:0], seed)) {
		return fmt.Errorf("%w: a value of %d bytes that begins with %.16x", ErrWrong, len(value), value)
	}
	return nil
}
