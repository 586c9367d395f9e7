package schema

import (
	"github.com/nodedb/nodedb/vnodes/types"
)

// No stored partition key is empty: reads, positions and messages use the empty key for "none". So an empty value that is
// a whole partition key is stored as a placeholder, which every layer below treats like any other key.
const (
	emptyTextKey = "\xff" // no valid text
	// Any bytes are a valid blob. These are arbitrary, and AppendPartitionKey refuses them as a value.
	emptyBlobKey = "\xffempty\x9c\x41\xe7\x0b\x5d\xb2\x68\xf3\x1a\xc6\x87\x2e\xd9\x74\x03\xaf\x50\xeb\x36\x91"
)

// placeholder returns the stored key of an empty value, or "" if the partition key has none.
func (t *Table) placeholder() string {
	switch kind := t.PartitionKey[0].Type.Kind; {
	case len(t.PartitionKey) > 1:
	case kind == types.Varchar, kind == types.Ascii:
		return emptyTextKey
	case kind == types.Blob:
		return emptyBlobKey
	}
	return ""
}

// AllowsEmptyKey reports whether statements can name the empty text or blob as the whole partition key
// (dialect.EmptyKeys).
func (t *Table) AllowsEmptyKey() bool {
	switch {
	case !t.SQL || t.Series != nil:
		return false
	case t.View != nil && t.placeholder() == emptyBlobKey: // older rows with that value in another column have no entries
		return t.Base.isWholePartitionKey(t.PartitionKey[0].Name)
	}
	return t.placeholder() != ""
}

// IsEmptyKey reports whether a serialized partition key is that of one empty value.
func (t *Table) IsEmptyKey(key []byte) bool {
	if t.Ordered != nil {
		return len(key) == 1 // only the marker of one value
	}
	return len(key) > 0 && key[0] == 0xff && string(key) == t.placeholder()
}

// appendSingleKey is AppendPartitionKey for a key of one column.
func (t *Table) appendSingleKey(dst, value []byte) ([]byte, error) {
	switch {
	case len(value) == 0 && t.AllowsEmptyKey():
		return append(dst, t.placeholder()...), nil
	case len(value) == 0:
		return nil, invalid("Key may not be empty: column %s", t.PartitionKey[0].Name)
	case string(value) == emptyBlobKey:
		return nil, invalid("Key 0x%x is reserved: column %s", value, t.PartitionKey[0].Name)
	}
	return append(dst, value...), nil
}
