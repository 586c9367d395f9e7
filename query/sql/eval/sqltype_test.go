package eval

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestSQLOnlyValuesAreRecodedInsideLists(t *testing.T) {
	listOf := func(n int64) []byte {
		return types.AppendElement(types.AppendElement(types.AppendCount(nil, 2), types.AppendInt64(nil, n)), nil)
	}
	of := types.NewList(Timestamptz, true)
	stored := ValueOf(of, listOf(-1500)).Stored()
	if !stored.Type.Equal(types.NewList(types.TimestampType, true)) || !bytes.Equal(stored.Value(0), listOf(-2)) {
		t.Errorf("stored as %s %x", stored.Type, stored.Value(0))
	}
	if back, err := FromStored(of, listOf(-2)); err != nil || !bytes.Equal(back, listOf(-2000)) {
		t.Errorf("read as %x, %v", back, err)
	}
}
