package eval

import (
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// An alias is a type of the catalog's columns that equals another type, and is told from it by its address. So it has
// all functions of that type, and differs in what PostgreSQL's clients are told.
var (
	// Aliases has them by their names in pg_type.
	Aliases    = map[string]*types.Type{}
	aliasNames = map[*types.Type]string{}

	Name       = alias("name", text) // its subscripts start at 0
	Char       = alias("char", text)
	ACLItem    = alias("aclitem", text)
	Int2Vector = alias("int2vector", types.NewArray(types.SmallintType))
	OIDVector  = alias("oidvector", types.NewArray(OID))

	_ = []*types.Type{
		alias("varchar", text), alias("pg_node_tree", text), alias("pg_lsn", text), alias("anyarray", text),
		alias("xid", OID),
	}
)

func alias(name string, of *types.Type) *types.Type {
	t := new(*of)
	Aliases[name], aliasNames[t] = t, name
	return t
}

// AliasName returns the name in pg_type of an alias or an array of one, and "" for any other type.
func AliasName(t *types.Type) string {
	if t.IsArray() && aliasNames[t.Elems[0]] != "" {
		return "_" + aliasNames[t.Elems[0]]
	}
	return aliasNames[t]
}

// VectorArrays has the arrays that int2vector and oidvector are cast to, which still start at 0.
var VectorArrays = map[*types.Type]*types.Type{Int2Vector: new(*Int2Vector), OIDVector: new(*OIDVector)}

// IsOIDVector reports whether a type is int2vector or oidvector, which are printed with spaces between their elements.
func IsOIDVector(t *types.Type) bool { return t == Int2Vector || t == OIDVector }

// OIDVectorAsArray converts the text of an int2vector or an oidvector to that of an array.
func OIDVectorAsArray(s string) string {
	return "{" + strings.Join(strings.Fields(strings.Trim(s, "{}")), ",") + "}"
}

// IsZeroBased reports whether the subscripts of an array type start at 0.
func IsZeroBased(t *types.Type) bool {
	return IsOIDVector(t) || t == VectorArrays[Int2Vector] || t == VectorArrays[OIDVector]
}

// A labelled type is what regclass and its like become in a result, because a client chooses only later between the
// name, in text format, and the number, in binary format. A value is the number, a space and the name.
const labelledPrefix = "labelled "

// Labelled has the labelled types by the names of RegTypes.
var Labelled = map[string]*types.Type{}

func init() {
	nameOnly := func(value []byte) []byte {
		_, name := SplitLabelled(string(value))
		return []byte(name)
	}
	for _, t := range RegTypes {
		Labelled[t.Name] = SQLType(labelledPrefix+t.Name, text)
		aliasNames[Labelled[t.Name]] = t.Name
		recodings[labelledPrefix+t.Name] = recoding{toStored: nameOnly} // no parameter has such a type
	}
}

// IsLabelled reports whether a type is one of Labelled.
func IsLabelled(t *types.Type) bool { return t.IsText() && strings.HasPrefix(t.Name, labelledPrefix) }

// JoinLabelled makes a value of a labelled type.
func JoinLabelled(oid int64, name string) string { return strconv.FormatInt(oid, 10) + " " + name }

// SplitLabelled is the opposite of JoinLabelled.
func SplitLabelled(value string) (oid int64, name string) {
	number, name, _ := strings.Cut(value, " ")
	oid, _ = strconv.ParseInt(number, 10, 64) // JoinLabelled has written it
	return oid, name
}
