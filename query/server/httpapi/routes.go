package httpapi

import (
	"net/http"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
)

// Route declares one operation, for the server and for the OpenAPI document. Values of Body, Answer and Line say
// their types.
type Route struct {
	Method, Path, ID, Summary, Description string
	Body                                   any // nil: none
	Answer                                 any // nil, and no Line: text
	Line                                   any // of a stream; nil: there is none
	Errors                                 []int
	Parameters                             []Parameter
	// RawBody says that the handler reads the body itself. With neither Body nor RawBody, a body has parameters.
	RawBody bool

	strict bool // an unknown parameter is an error instead of a warning
	keyed  bool // it honours an Idempotency-Key
}

// Extra is a route of another package. Its Path may have parameters, as http.ServeMux has them.
type Extra struct {
	Route
	Handler http.HandlerFunc
	// Everybody who may log in may use it; else only superusers.
	Everybody bool
	// EndsAtShutdown cancels a request's context when the server shuts down, which otherwise waits for the request.
	EndsAtShutdown bool
}

// ownRoute is a route of this package.
type ownRoute struct {
	Route
	handler http.HandlerFunc
}

var (
	statementErrors = []int{400, 403, 406, 408, 409, 413, 415, 422, 500, 503, 504}

	queryRoute = Route{
		Method: http.MethodPost, Path: "/v1/query", ID: "query", Summary: "Run a CQL or SQL statement",
		Description: "Returns one page as a JSON object. With Accept: application/x-ndjson, it streams all rows, one " +
			"per line; a failed stream ends with a line {\"error\": problem}. Integers are exact, so read " +
			"values beyond 2^53 with a parser that preserves them. Decimals, map keys, NaN and infinities are " +
			"strings. A decimal or varint parameter can be a number or a string.",
		Body: QueryRequest{}, Answer: QueryAnswer{}, Line: map[string]any{}, Errors: statementErrors, keyed: true,
	}
	batchRoute = Route{
		Method: http.MethodPost, Path: "/v1/batch", ID: "batch", Summary: "Run a batch of statements",
		Description: "Applies INSERT, UPDATE and DELETE statements together. " +
			"With database, it runs any SQL statements as one transaction, and returns the result of each.",
		Body: BatchRequest{}, Answer: QueryAnswer{}, Errors: statementErrors, keyed: true,
	}
)

// routes returns what the server answers besides Options.Extra, the console, and the protocols of other products.
func (s *Server) routes() []ownRoute {
	all := []ownRoute{{queryRoute, s.limited(s.query)}, {batchRoute, s.limited(s.batch)}}
	addGet := func(path, id, summary string, h http.HandlerFunc, answer any, errors ...int) {
		route := Route{Method: http.MethodGet, Path: path, ID: id, Summary: summary, Answer: answer, Errors: errors}
		all = append(all, ownRoute{route, h})
	}
	live := func(w http.ResponseWriter, _ *http.Request) { answerJSON(w, Health{"ok"}) }
	addGet("/livez", "livez", "Liveness probe: succeeds while the process is running", live, Health{})
	addGet("/readyz", "readyz", "Readiness probe: succeeds while the node serves queries", s.ready, Health{}, 503)
	addGet("/openapi.json", "openapi", "Get the OpenAPI description of this API", s.describe, map[string]any{})
	if s.opts.Catalog != nil {
		addGet("/v1/schema", "schema", "List keyspaces, tables and types", s.schema, Schema{})
	}
	if s.opts.Ring != nil {
		addGet("/v1/ring", "ring", "List the nodes of the cluster", s.ring, ringstatus.Ring{}, 500, 503)
	}
	if s.opts.Metrics != nil {
		addGet("/metrics", "metrics", "Get this node's metrics in Prometheus format", s.opts.Metrics.ServeHTTP, nil)
	}
	if s.opts.Loader != nil {
		all = append(all, ownRoute{*uploadRoute(s.opts.Loader), s.limited(s.upload)})
	}
	if s.opts.Changes != nil {
		all = append(all, ownRoute{changesRoute, s.changes})
	}
	if s.opts.Undo != nil {
		all = append(all, ownRoute{undoRoute, s.ownPages(s.dismissible(s.ofHistory(s.undo)))},
			ownRoute{undoListRoute, s.dismissible(s.ofHistory(s.listChanges))})
	}
	return all
}
