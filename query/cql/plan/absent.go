package plan

import (
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// Nothing is a statement that has nothing to do.
type Nothing struct{}

// unsupported plans a statement on things that nodedb doesn't have. To drop or alter one that isn't there is what Cassandra answers too: nothing to
// do with IF EXISTS, and an error without.
func (c *compiler) unsupported(st *cql.Unsupported) (*Nothing, error) {
	a := st.Absent
	if a == nil {
		return nil, at(st, "%s is not supported by this release of nodedb", st.What)
	}
	name, missing := a.Name.Name, absentWords[st.What]
	if missing == "" { // of a keyspace
		keyspace := a.Name.Keyspace
		if a.Table != nil {
			keyspace = a.Table.Keyspace
		}
		if keyspace == "" {
			keyspace = c.keyspace
		}
		if keyspace == "" {
			return nil, refuse(dberr.UndefinedTable, a.Name, noKeyspace)
		}
		name, missing = keyspace+"."+name, absentInKeyspace[st.What]
		if a.Table != nil {
			name = a.Name.Name + "' on '" + keyspace + "." + a.Table.Name
		}
	}
	if a.IfExists {
		return &Nothing{}, nil
	}
	return nil, at(a.Name, missing, name)
}

// absentWords are Cassandra's, of what belongs to no keyspace; absentInKeyspace, of what does.
var (
	absentWords = map[string]string{
		"DROP IDENTITY": "identity '%s' doesn't exist",
	}
	absentInKeyspace = map[string]string{
		"DROP TRIGGER": "Trigger '%s' doesn't exist",
	}
)
