package formats

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// JSONText is the type of a json column, whose values a client sends and receives as text. Files of JSON hold the
// document itself, and other files its text.
var JSONText = &types.Type{Kind: types.Varchar, Name: "json"}

// ParseDocument checks a value of JSONText, so that a load can reject its row before the node refuses a batch.
func ParseDocument(text string) ([]byte, error) {
	if _, err := jsontree.Parse(text); err != nil {
		return nil, fmt.Errorf("the value is not valid for a json column: %w", err)
	}
	return []byte(text), nil
}

// appendDocument appends JSON text on one line.
func appendDocument(dst, text []byte) []byte {
	out := bytes.NewBuffer(dst)
	if json.Compact(out, text) != nil { // a column of text that only says that it holds JSON
		return types.AppendJSONString(dst, text)
	}
	return out.Bytes()
}
