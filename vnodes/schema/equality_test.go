package schema

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

// The hashes are the stored keys of claims.
func TestHashByValueIsStable(t *testing.T) {
	of := []*types.Type{types.JSONType, types.DurationType, types.DoubleType, types.DecimalType}
	for _, texts := range [][]string{{`{"a": [1.0, "b"]}`, "-1mo1h", "0", "1.5"}, {`{"a":[1,"b"]}`, "-721h", "-0", "1.50"}} {
		values := make([][]byte, len(texts))
		for i, text := range texts {
			var err error
			if values[i], err = of[i].ParseText(text); err != nil {
				t.Fatal(err)
			}
		}
		if got := fmt.Sprintf("%.8x", HashByValue(values, func(i int) *types.Type { return of[i] })); got != "e1f70239570456b5" {
			t.Errorf("%q: got %s", texts, got)
		}
	}
}

func TestEmptyKeys(t *testing.T) {
	for name, want := range map[string]string{"text": "ff", "blob": "ff656d7074799c41e70b5db268f31ac6872ed97403af50eb3691"} {
		c := apply(t, apply(t, Empty(), withSQL(simple("ks"), SQLChange{Schema: true})), table(pk("k", name)))
		of, _ := c.Table("ks", "t")
		key, err := of.PartitionKeyOf([][]byte{{}})
		if err != nil || fmt.Sprintf("%x", key) != want {
			t.Fatalf("%s: got %x, %v", name, key, err)
		}
		if values, err := of.SplitPartitionKey(nil, key); err != nil || values[0] == nil || len(values[0]) > 0 {
			t.Errorf("%s: read back as %q, %v", name, values, err)
		}
		if _, err := of.PartitionKeyOf([][]byte{[]byte(emptyBlobKey)}); err == nil {
			t.Errorf("%s: the placeholder was accepted as a value", name)
		}
	}
}

func TestNewShapesWaitForTheUpgrade(t *testing.T) {
	for _, shape := range []Shape{{Primary: true}, {Deferrable: true}, {ByValue: true}} {
		if ch := withSQL(Change{Op: CreateIndex}, SQLChange{Shape: &shape}); ch.Version() != 13 {
			t.Errorf("%+v has version %d", shape, ch.Version())
		}
	}
}
