package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// PostgresType is what PostgreSQL's clients take some of CQL's types for.
type PostgresType struct {
	OID        uint32
	Name, Long string
	Of         []*types.Type
}

// PostgresTypes begin with those for all other scalars, and for what has elements.
var PostgresTypes = []PostgresType{
	{25, "text", "text", nil},
	{114, "json", "json", []*types.Type{eval.JSONText}},
	{3802, "jsonb", "jsonb", []*types.Type{eval.JSONB}},
	{16, "bool", "boolean", []*types.Type{boolean}},
	{17, "bytea", "bytea", []*types.Type{types.BlobType}},
	{20, "int8", "bigint", []*types.Type{bigint, types.CounterType}},
	{21, "int2", "smallint", []*types.Type{types.SmallintType, types.TinyintType}},
	{23, "int4", "integer", []*types.Type{types.IntType}},
	{26, "oid", "oid", []*types.Type{eval.OID}},
	{700, "float4", "real", []*types.Type{types.FloatType}},
	{701, "float8", "double precision", []*types.Type{double}},
	{1042, "bpchar", "character", []*types.Type{eval.Bpchar}},
	{1082, "date", "date", []*types.Type{types.DateType}},
	{1083, "time", "time without time zone", []*types.Type{types.TimeType}},
	{1114, "timestamp", "timestamp without time zone", []*types.Type{wallClock, eval.WallColumn}},
	{1184, "timestamptz", "timestamp with time zone", []*types.Type{instant, timestamp}},
	{1186, "interval", "interval", []*types.Type{interval, types.DurationType}},
	{1700, "numeric", "numeric", []*types.Type{decimal, types.VarintType}},
	{2950, "uuid", "uuid", []*types.Type{types.UUIDType, types.TimeuuidType}},
}

// PostgresTypeOf finds a type's.
func PostgresTypeOf(t *types.Type) *PostgresType {
	if name := eval.AliasName(t); name != "" {
		return aliasTypes[name]
	}
	if eval.IsRecord(t) {
		return &PostgresType{OID: 2249, Name: "record", Long: "record", Of: []*types.Type{t}}
	}
	if t.IsAddress() {
		return &PostgresType{OID: 869, Name: "inet", Long: "inet", Of: []*types.Type{t}}
	}
	if array := postgresArrayOf(t); array != nil {
		return array
	}
	for i := range PostgresTypes {
		if slices.ContainsFunc(PostgresTypes[i].Of, t.Equal) {
			return &PostgresTypes[i]
		}
	}
	if stored := eval.Stored(t); stored != t {
		return PostgresTypeOf(stored)
	}
	return &PostgresTypes[min(len(t.Elems), 1)]
}
