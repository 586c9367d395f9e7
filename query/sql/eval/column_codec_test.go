package eval

import (
	"bytes"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

var wireTypes = []*types.Type{bigint, types.DoubleType, types.DecimalType, types.VarcharType}

// drawBatch has a column of each class, numbered 1 to 4, with values of up to so many bits.
func drawBatch(r *rand.Rand, n, bits int) *Batch {
	b := &Batch{N: n}
	for c, t := range wireTypes {
		v := NewVector(t, n)
		b.Put(c+1, v)
		for i := range n {
			number := int64(r.Uint64()) >> (64 - min(bits, 64))
			if v.Null[i] = bits%2 == 1 && r.IntN(4) == 0; v.Null[i] {
				continue
			}
			switch v.Class {
			case Ints:
				v.I[i] = number
			case Floats:
				v.F[i] = math.Float64frombits(uint64(number))
			case Decimals:
				v.D[i] = decimalOf(new(big.Int).Lsh(big.NewInt(number), uint(max(0, bits-64))), int32(r.IntN(5)-2))
			default:
				v.S[i] = strings.Repeat("é", r.IntN(3*bits))
			}
		}
	}
	return b
}

func TestColumnsTravelUnchanged(t *testing.T) {
	r, columns := rand.New(rand.NewPCG(1, 2)), []int{1, 2, 3, 4}
	for bits := 1; bits < 70; bits++ {
		var data, want, got []byte
		for _, n := range []int{1, 0, 9, MaxBatchRows + 3} {
			b := drawBatch(r, n, bits)
			data, want = b.AppendColumns(data, columns), b.AppendRows(want, columns)
		}
		for _, b := range DecodeColumns(data, columns, wireTypes) {
			got = b.AppendRows(got, columns)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("values of %d bits have changed", bits)
		}
	}
	if list := DecodeColumns((&Batch{N: 7}).AppendColumns(nil, nil), nil, nil); len(list) != 1 || list[0].N != 7 {
		t.Errorf("rows without columns: %v", list)
	}
}

func TestMalformedColumnsAreAnError(t *testing.T) {
	columns := []int{1, 2, 3, 4}
	decode := func(data []byte) (err error) {
		defer Catch(&err)
		DecodeColumns(data, columns, wireTypes)
		return nil
	}
	data := drawBatch(rand.New(rand.NewPCG(1, 2)), 5, 69).AppendColumns(nil, columns)
	for i := 1; i < len(data); i++ {
		if decode(data[:i]) == nil {
			t.Errorf("the first %d of %d bytes were accepted", i, len(data))
		}
		changed := bytes.Clone(data)
		changed[i] ^= 0x83
		_ = decode(changed) // it may be other values, but must not panic
	}
}
