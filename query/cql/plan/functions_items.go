package plan

import (
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// typedJSONFactor bounds how much longer DynamoDB's typed JSON is than plain JSON: 1 becomes {"N":"1"}.
const typedJSONFactor = 4

func init() {
	registerFactory(&factory{
		name: "to_dynamodb_json", params: []string{"json"},
		check: func(_ int, t *types.Type) string {
			if t.Kind != types.JSON {
				return "a value of type json"
			}
			return ""
		},
		make: func([]*types.Type) *Function { return &Function{Result: types.VarcharType, Call: toDynamoDBJSON} },
	})
}

func toDynamoDBJSON(env *Env, _ *Expr, args [][]byte) ([]byte, error) {
	if len(args[0]) == 0 {
		return nil, nil
	}
	item := attribute.AsItem(jsontree.Root(string(args[0])))
	if err := env.Charge(typedJSONFactor * item.TextBytes()); err != nil {
		return nil, err
	}
	return attribute.AppendItem(nil, item), nil
}
