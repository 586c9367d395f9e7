package types

import (
	"bytes"
	"cmp"
	"math/big"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

func TestSmallNumbersAgreeWithBigOnes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	draw := func() (encoded []byte, value *big.Rat) {
		n := new(big.Int).Lsh(big.NewInt(random.Int64N(7)-3), random.UintN(70))
		n.Add(n, big.NewInt(random.Int64N(3)-1))
		if parsed, err := ParseVarint(n.String()); err != nil || parsed.Cmp(n) != 0 {
			t.Fatalf("%v was parsed as %v, %v", n, parsed, err)
		}
		b := AppendVarint(nil, n)
		sign := []byte{byte(int8(b[0]) >> 7)}
		padded := append(bytes.Repeat(sign, 9), b...) // too long for 64 bits
		if DecodeVarint(b).Cmp(n) != 0 || DecodeVarint(padded).Cmp(n) != 0 || !bytes.Equal(trimVarint(padded), b) {
			t.Fatalf("%v was encoded as %x", n, b)
		}
		scale := random.Int32N(3)
		return AppendDecimal(nil, DecimalValue{n, scale}), new(big.Rat).SetFrac(n, big.NewInt([]int64{1, 10, 100}[scale]))
	}
	for range 5000 {
		a, x := draw()
		b, y := draw()
		if got := cmp.Compare(compareDecimal(a, b), 0); got != x.Cmp(y) {
			t.Fatalf("%v and %v compare as %d", x, y, got)
		}
	}
}

// A descending key is the complement of an ascending one, and is always copied.
func TestTextsInKeysAreReadInPlaceAsByCopy(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		of := shortcuttest.Pick(random, VarcharType, AsciiType, BlobType, InetType)
		key, err := BlobType.AppendKey(nil, []byte(shortcuttest.Text(random, 4, "a", "abcd", "é", "\x00", "\x01", "\xff")), false)
		if err != nil {
			t.Fatal(err)
		}
		key = append(key, shortcuttest.Text(random, 2, "a", "\x00")...)
		if random.IntN(4) == 0 {
			key[random.IntN(len(key))] = shortcuttest.Pick[byte](random, keyEscape, keyBytesEnd, keyValue)
		}
		complement := make([]byte, len(key))
		for i, c := range key {
			complement[i] = ^c
		}
		got, rest, err := of.DecodeKey(key, false)
		want, wantRest, wantErr := of.DecodeKey(complement, true)
		if (err == nil) != (wantErr == nil) || err == nil && (!bytes.Equal(got, want) || len(rest) != len(wantRest)) {
			t.Fatalf("%x as %s: got %x, %v; want %x, %v", key, of, got, err, want, wantErr)
		}
	}
}
