package httpapi

import (
	"net/http"
	"strings"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
)

// Route declares one operation, for the server and for the OpenAPI document. Values of Body, Answer and Line say
// their types.
type Route struct {
	Method, Path, ID, Summary, Description string
	Body                                   any // nil: none
	Answer                                 any // in JSON; nil: there is none
	Line                                   any // of a stream; nil: there is none
	// Answers are those in other media types. A route without any answer has the status 204.
	Answers Media
	// Errors are the statuses besides those that every route has.
	Errors     []int
	Parameters []Parameter
	// PathParameters declares those of Path. The others are any text.
	PathParameters []Parameter
	// RawBody is a body that the handler reads itself. With neither Body nor RawBody, a body has parameters.
	RawBody Media
	// OptionalBody says that a request may leave RawBody out.
	OptionalBody bool

	polled        bool        // monitors add parameters of their own, which cannot change the response
	keyed         bool        // it honours an Idempotency-Key
	refusesTokens bool        // it issues a credential, which would outlive a token
	alsoPosted    bool        // a GET of Prometheus that may be a POST of a form
	headers       []Parameter // of the request
	answerHeaders []string    // names in responseHeaders
	failures      Media       // the errors of another product's protocol
}

// Media gives the form of a body for each media type. A form is a value of the type that is written as JSON, a string
// that describes a text, or a rawBytes, union or formFields.
type Media map[string]any

// JSON declares a body that has the type of a value.
func JSON(form any) Media { return Media{jsonType: form} }

// Binary declares a body of bytes.
func Binary(doc string) Media { return Media{"application/octet-stream": rawBytes(doc)} }

func plainText(doc string) Media { return Media{"text/plain": doc} }

// rawBytes describes a body that is no text.
type rawBytes string

// union is any of several forms, under a name of its own.
type union struct {
	name  string
	forms []any
}

// formFields is an HTML form.
type formFields struct {
	file   string // the field that has a file; "": none
	fields []Parameter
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
	statementErrors = []int{409, 422}

	queryRoute = Route{
		Method: http.MethodPost, Path: "/v1/query", ID: "query", Summary: "Run a CQL or SQL statement",
		Description: "Returns one page as a JSON object. With Accept: application/x-ndjson, it streams all rows, one " +
			"per line; a failed stream ends with a line {\"error\": problem}. Integers are exact, so read " +
			"values beyond 2^53 with a parser that preserves them, or set bigints_as_strings. " +
			"Decimals, map keys, NaN and infinities are " +
			"strings. A decimal or varint parameter can be a number or a string. " +
			"With Accept: text/csv, it streams all rows as CSV, and a failure breaks off the transfer. " +
			"Outside browsers, the body may also be the statement alone, with the other members in the URL.",
		Body: QueryRequest{}, Answer: QueryAnswer{}, Errors: statementErrors, keyed: true,
		Line: union{"QueryLine", []any{map[string]any{}, StreamError{}}}, answerHeaders: []string{engineHeader},
		Answers: Media{"text/csv": "a line with the names of the columns, and then all rows"},
	}
	batchRoute = Route{
		Method: http.MethodPost, Path: "/v1/batch", ID: "batch", Summary: "Run a batch of statements",
		Description: "Applies INSERT, UPDATE and DELETE statements together. " +
			"With database, it runs any SQL statements as one transaction, and returns the result of each.",
		Body: BatchRequest{}, Answer: QueryAnswer{}, Errors: statementErrors, keyed: true,
		answerHeaders: []string{engineHeader},
	}
)

// foreignRoutes returns the routes of other products' protocols. Their handlers read and refuse parameters as those
// products do.
func (s *Server) foreignRoutes() []ownRoute {
	if s.opts.Ingest == nil {
		return nil
	}
	return append(s.influxRoutes(), s.prometheusRoutes()...)
}

// methods returns the methods that a route of this package answers.
func (r *Route) methods() []string {
	switch {
	case r.alsoPosted:
		return []string{http.MethodGet, http.MethodPost}
	case r.Path == influxQueryPath: // a GET is told why it is refused
		return []string{http.MethodPost, http.MethodGet}
	case r.Method == http.MethodGet && r.Line == nil && !isPromQL(r.Path):
		return []string{http.MethodGet, http.MethodHead}
	}
	return []string{r.Method}
}

// routes returns what the server answers besides Options.Extra, the console, and the protocols of other products.
func (s *Server) routes() []ownRoute {
	all := []ownRoute{{queryRoute, s.limited(compressed(s.query))}, {batchRoute, s.limited(compressed(s.batch))}}
	addGet := func(path, id, summary string, h http.HandlerFunc, answer any) {
		route := Route{Method: http.MethodGet, Path: path, ID: id, Summary: summary, Answer: answer}
		route.polled = !strings.HasPrefix(path, "/v1/")
		all = append(all, ownRoute{route, h})
	}
	live := func(w http.ResponseWriter, _ *http.Request) { answerJSON(w, Health{"ok"}) }
	addGet("/livez", "livez", "Liveness probe: succeeds while the process is running", live, Health{})
	addGet("/readyz", "readyz", "Readiness probe: succeeds while the node serves queries", s.ready, Health{})
	addGet("/openapi.json", "openapi", "Get the OpenAPI description of this API", s.describe, map[string]any{})
	if s.opts.Catalog != nil {
		addGet("/v1/schema", "schema", "List keyspaces, tables and types", s.schema, Schema{})
	}
	if s.opts.Ring != nil {
		addGet("/v1/ring", "ring", "List the nodes of the cluster", s.ring, ringstatus.Ring{})
	}
	if s.opts.Metrics != nil {
		all = append(all, ownRoute{Route{
			Method: http.MethodGet, Path: "/metrics", ID: "metrics", Summary: "Get this node's metrics in Prometheus format",
			Answers: plainText("Prometheus' exposition format"), polled: true,
		}, s.opts.Metrics.ServeHTTP})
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
