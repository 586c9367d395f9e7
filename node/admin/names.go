package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// tableInPath is how the path of a route names a table. For a table of a database, keyspace may be DATABASE.SCHEMA.
const tableInPath = "{keyspace}/{table}"

// WithStoredNames gives a route's handler the stored names of the tables in its path and its parameter table, however
// the request has spelled them.
func WithStoredNames(catalog func() *schema.Catalog, x httpapi.Extra) httpapi.Extra {
	handler, inPath := x.Handler, strings.Contains(x.Path, tableInPath)
	if !inPath && !slices.ContainsFunc(x.Parameters, func(p httpapi.Parameter) bool { return p.Name == "table" }) {
		return x
	}
	x.Handler = func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		if inPath {
			setStoredPath(catalog(), r)
		}
		if query := r.URL.Query(); query.Has("table") {
			for i, name := range query["table"] {
				query["table"][i] = catalog().StoredName(name)
			}
			r.URL.RawQuery = query.Encode()
		}
		handler(w, r)
	}
	return x
}

func setStoredPath(catalog *schema.Catalog, r *http.Request) {
	name := r.PathValue("keyspace") + "." + r.PathValue("table")
	if stored := catalog.StoredName(name); stored != name {
		keyspace, table, _ := strings.Cut(stored, ".")
		r.SetPathValue("keyspace", keyspace)
		r.SetPathValue("table", table)
	}
}

// errNoTable reports that the table in a request's path does not exist.
func errNoTable(catalog *schema.Catalog, r *http.Request) error {
	return fmt.Errorf("%s: %w", catalog.NameOf(r.PathValue("keyspace"), r.PathValue("table")), schema.ErrNoTable)
}
