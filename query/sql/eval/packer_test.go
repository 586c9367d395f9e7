package eval

import (
	"bytes"
	"math/big"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/types"
)

// drawValue returns a CQL value of a type, which may be NULL or have no bytes.
func drawValue(r *rand.Rand, t *types.Type, large bool) []byte {
	n := r.Int64N(2000) - 1000
	digits := big.NewInt(n)
	if large && n%50 == 0 {
		digits.Lsh(digits, 80)
	}
	switch {
	case n%17 == 0:
		return nil
	case n%19 == 0:
		return []byte{}
	}
	switch t.Kind {
	case types.Boolean:
		return types.AppendBool(nil, n > 0)
	case types.Int, types.Date:
		return types.AppendInt32(nil, int32(n))
	case types.Bigint:
		return types.AppendInt64(nil, n<<40)
	case types.Float:
		return types.AppendFloat(nil, float32(n)/8)
	case types.Double:
		return types.AppendDouble(nil, float64(n)/3)
	case types.Decimal:
		return types.AppendVarint(types.AppendInt32(nil, int32(n%3)), digits)
	case types.Varint:
		return types.AppendVarint(nil, digits)
	case types.UUID:
		return bytes.Repeat([]byte{byte(n)}, 16)
	}
	return []byte(strconv.FormatInt(n, 10))
}

// Each round gets the memory that the one before has released, for columns of other types.
func TestPackerEncodesAsVectorsDo(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	all := []*types.Type{
		types.BooleanType, types.IntType, types.DateType, types.BigintType, types.FloatType, types.DoubleType,
		types.DecimalType, types.VarintType, types.UUIDType, types.VarcharType, types.BlobType,
	}
	for round := range 60 {
		r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		of := all[:1+r.IntN(len(all))]
		p, rows := NewPacker(of), []byte(nil)
		for range r.IntN(4) * r.IntN(300) {
			values := make([][]byte, len(of))
			for i := range values {
				values[i] = drawValue(r, of[i], round%2 == 0)
				rows = types.AppendElement(rows, values[i])
			}
			p.Add(values)
		}
		for c, v := range Decode(rows, p.Rows, of) {
			if !bytes.Equal(p.Encode(c, colcodec.None), Encode(v, colcodec.None)) {
				t.Fatalf("round %d: %d values of type %s are encoded differently", round, p.Rows, v.Type)
			}
		}
		p.Release()
	}
}

func TestOnlyTextsThatRepeatHaveADictionary(t *testing.T) {
	for _, c := range []struct {
		rows, distinct int
		want           bool
	}{{25, 25, true}, {1000, 500, true}, {1000, 501, false}, {10000, 4096, true}, {10000, 4097, false}} {
		v := NewVector(types.VarcharType, c.rows)
		for i := range v.S {
			v.S[i] = strconv.Itoa(i % c.distinct)
		}
		if p := Pack(v); (p.dictionary != nil) != c.want || p.Unpack().S[c.rows-1] != v.S[c.rows-1] {
			t.Errorf("%+v: the dictionary or the last text is wrong", c)
		}
	}
}
