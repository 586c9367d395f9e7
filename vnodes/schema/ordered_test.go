package schema

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/types"
)

func orderedCatalog(t *testing.T, option string) (*Catalog, *Table) {
	t.Helper()
	c := Empty()
	for i, ch := range []*Change{
		{Op: CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{Op: CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, Options: map[string]string{OptionOrdered: option}, Columns: []ColumnDef{
			{Name: "a", Type: "blob", Kind: PartitionKey}, {Name: "b", Type: "int", Kind: PartitionKey, Position: 1},
		}},
	} {
		var err error
		if c, _, err = c.Apply(ch, uint64(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	table, _ := c.Table("k", "t")
	return c, table
}

// Keys, tokens and spans are stored, so these bytes never change.
func TestOrderedFormats(t *testing.T) {
	_, plain := orderedCatalog(t, "true")
	_, sharded := orderedCatalog(t, `{"shards":"3"}`)
	for a, want := range map[string]string{
		"":                "10207ffffffe 8000000000000001 8000000000000001",
		"a\x00":           "206100ff0001207ffffffe e100ff0001207fff 806100ff0001207f",
		"https://example": "2068747470733a2f2f6578616d706c650001207ffffffe e8747470733a2f2f 8068747470733a2f",
		"f":               "20660001207ffffffe e60001207ffffffe d5660001207fffff",
		"h":               "20680001207ffffffe e80001207ffffffe 2a680001207fffff",
	} {
		key, _ := plain.PartitionKeyOf([][]byte{[]byte(a), types.AppendInt32(nil, -2)})
		if got := fmt.Sprintf("%x %x %x", key, uint64(plain.Token(key)), uint64(sharded.Token(key))); got != want {
			t.Errorf("the key and the tokens of %q are %s, want %s", a, got, want)
		}
	}
	const spans = "6\x82\xa6Shards\x01\xa5Spans\x91\x83\xa3End\xcf\x7f\xff\xff\xff\xff\xff\xff\xff" +
		"\xa2At\xd3\xc1\xc4\xc5\xee\x118r\xdb\xa2To\xd3\xc1\xc4\xc5\xee\x118r\xdb"
	if got := string(appendPacked(nil, plain.Ordered)); got != spans {
		t.Errorf("the spans are stored as %q, want %q", got, spans)
	}
}

func TestOrderedKeysSortAsValues(t *testing.T) {
	_, table := orderedCatalog(t, "true")
	random := rand.New(rand.NewPCG(1, 1))
	draw := func() (values [][]byte, key []byte) {
		a := make([]byte, random.IntN(11))
		for i := range a {
			a[i] = []byte{0, 1, 0xFF}[random.IntN(3)]
		}
		values = [][]byte{a, types.AppendInt32(nil, random.Int32N(5)-2)}
		key, _ = table.PartitionKeyOf(values)
		if back, err := table.SplitPartitionKey(nil, key); err != nil || !reflect.DeepEqual(back, values) {
			t.Fatalf("%x comes back as %x, %v", values, back, err)
		}
		return values, key
	}
	for range 20000 {
		x, xKey := draw()
		y, yKey := draw()
		less := bytes.Compare(x[0], y[0]) < 0 || bytes.Equal(x[0], y[0]) && types.Int32(x[1]) < types.Int32(y[1])
		if less && (bytes.Compare(xKey, yKey) >= 0 || table.Token(xKey) > table.Token(yKey)) || table.Token(xKey) == vnodes.MinToken {
			t.Fatalf("%x and %x are out of order", x, y)
		}
	}
}

func TestMovingSpansAreStored(t *testing.T) {
	c, table := orderedCatalog(t, "true")
	at := table.Ordered.Spans[0].At
	move := &Change{Op: AlterTable, Keyspace: "k", Name: "t", More: More{Spans: &SpanChange{Table: table.ID,
		Moves: []SpanMove{{vnodes.Range{Start: 1, End: 5}, 7}, {vnodes.Range{Start: 3, End: 9}, 7}}}}}
	move, err := DecodeChange(move.Append(nil))
	if err == nil {
		c, err = c.MoveSpans(move, 3)
	}
	if err == nil {
		c, err = DecodeCatalog(c.Append(nil))
	}
	if err != nil || !c.SpansMoving() {
		t.Fatalf("no span moves: %v", err)
	}
	settled, _ := c.SpansSettled(4).Table("k", "t")
	want := vnodes.Spans{{End: 1, At: at, To: at}, {End: 9, At: 7, To: 7}, {End: vnodes.MaxToken, At: at, To: at}}
	if !reflect.DeepEqual(settled.Ordered.Spans, want) || settled.Epoch != table.Epoch {
		t.Errorf("the spans are %v at epoch %d, want %v at %d", settled.Ordered.Spans, settled.Epoch, want, table.Epoch)
	}
}
