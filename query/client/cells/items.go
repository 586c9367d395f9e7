package cells

import (
	"encoding/json"
	"errors"
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ErrNoItems says that a table is not one of DynamoDB's API.
var ErrNoItems = errors.New("the format dynamodb requires a table that was created by DynamoDB's CreateTable")

var itemOption = regexp.MustCompile(`\n    AND ` + schema.OptionDynamoDB + ` = '(\{(?:[^']|'')*)'`)

// DescribeTable is the statement whose result ItemLayout takes.
func DescribeTable(keyspace, table string) string {
	return "DESCRIBE TABLE " + types.QuoteName(keyspace) + "." + types.QuoteName(table)
}

// ItemLayout returns the keys of an item table, or ErrNoItems.
func ItemLayout(described *wire.Result, err error) (layout schema.ItemLayout, _ error) {
	if err != nil {
		return layout, err
	}
	rows, err := described.All()
	if err != nil || len(rows) == 0 {
		return layout, errors.Join(ErrNoItems, err)
	}
	found := itemOption.FindSubmatch(rows[0][len(rows[0])-1])
	if found == nil {
		return layout, ErrNoItems
	}
	return layout, json.Unmarshal([]byte(strings.ReplaceAll(string(found[1]), "''", "'")), &layout)
}
