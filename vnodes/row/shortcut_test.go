package row

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// mostlyPlain returns a row whose cells are mostly values with one timestamp.
func mostlyPlain(random *rand.Rand, longest int) []byte {
	var b Builder
	b.Delete(shortcuttest.Pick(random, NoDeletion, NoDeletion, NoDeletion, random.Int64N(3)))
	at := random.Int64N(3)
	for _, column := range shortcuttest.Pick(random, []ColumnID{0, 1, 2}, []ColumnID{0, 1, 2}, []ColumnID{1}, []ColumnID{2, 256}) {
		c := Cell{Column: column, Timestamp: at, Value: []byte(shortcuttest.Text(random, 2, "a", "b"))}
		switch random.IntN(24) {
		case 0, 1, 2, 3, 4:
			c.Timestamp = random.Int64N(3)
		case 5:
			c.Expiry, c.TTL = 60, 5
		case 6:
			c.Kind, c.Value = Tombstone, nil
		case 7:
			c.Path = []byte("p")
		case 8:
			c.Value = make([]byte, shortcuttest.Pick(random, 254, 254, 254, longest))
		}
		b.Add(c)
	}
	return b.Append(nil)
}

func TestWholeFragmentsAreMergedAsTheirCellsAre(t *testing.T) {
	shortcuttest.Compare(t, fault.WholeFragments, 10_000, func(random *rand.Rand) string {
		fragments := make([][]byte, shortcuttest.Pick(random, 2, 2, 3))
		for i := range fragments {
			fragments[i] = mostlyPlain(random, dominantBytes)
		}
		merged, err := Merge([]byte("before"), fragments...)
		for _, f := range fragments {
			clear(f) // The result must not alias it.
		}
		return fmt.Sprintf("%.100x with the checksum %x, %v", merged, crc32.ChecksumIEEE(merged), err)
	})
}

// The two paths word their errors differently.
func TestPlainCellsAreCheckedAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.PlainCells, 10_000, func(random *rand.Rand) string {
		v := View(mostlyPlain(random, 300))
		if len(v) > 0 {
			v[random.IntN(min(len(v), 36))] = shortcuttest.Pick(random, 0, 1, 2, 3, byte(random.Uint32()))
		}
		return fmt.Sprintf("%.40x: %v", []byte(v), v.Check() == nil)
	})
}

func TestShortLengthsAreReadAsLongOnes(t *testing.T) {
	for first := range 256 {
		for _, size := range []int{0, 1, 127, 128} {
			b := append([]byte{byte(first)}, bytes.Repeat([]byte{1}, size)...)
			n, length := uvarint(b)
			if want, wantLength := binary.Uvarint(b); n != want || length != wantLength {
				t.Fatalf("%.4x is %d in %d bytes, want %d in %d", b, n, length, want, wantLength)
			}
		}
	}
}
