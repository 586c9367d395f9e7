package transaction

import (
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestATreeFindsKeysUntilTheyAreRemoved(t *testing.T) {
	var numbers tree[int]
	var keys []treeKey
	for i := range 500 {
		key := []byte(strconv.Itoa(i))
		keys = append(keys, treeKey{vnodes.PartitionToken(key), key})
		numbers.put(keys[i], &i)
	}
	numbers.removeAll(keys[:1])
	for i, at := range keys {
		if got := numbers.get(at); (got == nil) != (i == 0) || got != nil && *got != i {
			t.Fatalf("key %d has %v", i, got)
		}
	}
	if numbers.removeAll(keys[1:]); numbers.len() != 0 || numbers.get(keys[1]) != nil {
		t.Errorf("%d keys are left", numbers.len())
	}
}
