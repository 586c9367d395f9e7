package httpapi

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
)

// openAPI writes the document from the routes' declarations, without links to anywhere.
func (s *Server) openAPI() *huma.OpenAPI {
	types := newSchemas()
	doc := &huma.OpenAPI{
		OpenAPI: "3.1.0",
		Info: &huma.Info{
			Title: "nodedb", Version: "1",
			Description: "A wide-column database over HTTP. Errors are application/problem+json (RFC 9457).",
			License:     &huma.License{Name: "Apache License 2.0", Identifier: "Apache-2.0"},
		},
		Servers:    []*huma.Server{{URL: "/", Description: "Any node of the cluster."}},
		Components: &huma.Components{Schemas: types.Registry, SecuritySchemes: loginSchemes},
		Security:   s.logins(new(Route)),
	}
	add := func(r *Route) *huma.Operation {
		op := r.operation(types)
		op.Security = s.logins(r)
		doc.AddOperation(op)
		return op
	}
	for _, r := range slices.Concat(s.routes(), s.foreignRoutes()) {
		if add(&r.Route); r.alsoPosted {
			add(r.asForm())
		}
	}
	for _, x := range s.opts.Extra {
		if op := add(&x.Route); !x.Everybody {
			op.Responses["403"].Description = "Forbidden. Only superusers may use this route."
		}
	}
	types.complete()
	return doc
}

var loginSchemes = map[string]*huma.SecurityScheme{
	"password":    {Type: "http", Scheme: "basic", Description: "A role and its password."},
	"token":       {Type: "http", Scheme: "bearer", Description: "A token from /v1/token."},
	"certificate": {Type: "mutualTLS", Description: "A role's certificate, if the setting certificate_roles is on."},

	"influxToken":    {Type: "apiKey", In: "header", Name: "Authorization", Description: "Token ROLE:PASSWORD, or Token TOKEN."},
	"influxUser":     {Type: "apiKey", In: "query", Name: "u", Description: "A role."},
	"influxPassword": {Type: "apiKey", In: "query", Name: "p", Description: "The role's password."},
}

// logins lists the ways to log in to a route. An empty requirement says that no login is needed.
func (s *Server) logins(r *Route) []map[string][]string {
	type requirement = map[string][]string
	if isOpen(r.Path) {
		return []requirement{{}}
	}
	all := []requirement{{"password": {}}}
	if !r.refusesTokens {
		all = append(all, requirement{"token": {}})
	}
	all = append(all, requirement{"certificate": {}})
	if isInflux(r.Path) {
		all = append(all, requirement{"influxToken": {}}, requirement{"influxUser": {}, "influxPassword": {}})
	}
	if s.opts.Authenticate == nil {
		all = append(all, requirement{})
	}
	return all
}

func (r *Route) operation(types schemas) *huma.Operation {
	op := &huma.Operation{
		Method: r.Method, Path: r.Path, OperationID: r.ID, Summary: r.Summary, Description: r.Description,
		Parameters: r.describeParameters(), Responses: r.describeErrors(types),
	}
	if body := r.RawBody.with(jsonType, r.Body); len(body) > 0 {
		op.RequestBody = &huma.RequestBody{Required: !r.OptionalBody, Content: types.content(body)}
	}
	success := &huma.Response{Description: "Success", Headers: describeHeaders(r.answerHeaders...)}
	if r.keyed {
		maps.Copy(success.Headers, describeHeaders(replayedHeader))
	}
	if answers := r.Answers.with(jsonType, r.Answer).with(ndjsonType, r.Line); len(answers) > 0 {
		success.Content = types.content(answers)
		op.Responses["200"] = success
	} else {
		op.Responses["204"] = success
	}
	return op
}

// with returns the media and one more, unless its form is nil.
func (m Media) with(mediaType string, form any) Media {
	if form == nil {
		return m
	}
	more := Media{mediaType: form}
	maps.Copy(more, m)
	return more
}

// pathParameter finds the parameters of a path.
var pathParameter = regexp.MustCompile(`\{(\w+)\}`)

var keyParameter = Text(keyHeader, "A unique text chosen by the client, such as a UUID. For one day, a repeated "+
	"request with the same key is not run again on any node, and gets the first response.")

func (r *Route) describeParameters() (all []*huma.Param) {
	for _, match := range pathParameter.FindAllStringSubmatch(r.Path, -1) {
		p := Text(match[1], "")
		if i := slices.IndexFunc(r.PathParameters, func(d Parameter) bool { return d.Name == p.Name }); i >= 0 {
			p = r.PathParameters[i]
		}
		all = append(all, p.Required().describe("path"))
	}
	for _, p := range r.Parameters {
		all = append(all, p.describe("query"))
	}
	for _, p := range r.headers {
		all = append(all, p.describe("header"))
	}
	if r.keyed {
		key := keyParameter.describe("header")
		key.Schema.MaxLength = new(maxKey)
		all = append(all, key)
	}
	return all
}

func (p Parameter) describe(in string) *huma.Param {
	out := &huma.Param{Name: p.Name, In: in, Description: p.Doc, Required: p.required, Schema: p.schema()}
	if p.Kind == KindList {
		out.Explode = new(false)
	}
	return out
}

// commonErrors come from what precedes every handler: the checks of parameters, host names and methods, the recovery
// from a panic, and a node that is still starting.
var commonErrors = []int{400, 403, 405, 500, 503}

var errorHeaders = map[int][]string{401: {"WWW-Authenticate"}, 405: {"Allow"}, 503: {"Retry-After"}}

func (r *Route) describeErrors(types schemas) map[string]*huma.Response {
	statuses := slices.Concat(commonErrors, r.Errors)
	if !isOpen(r.Path) {
		statuses = append(statuses, http.StatusUnauthorized, http.StatusGatewayTimeout)
	}
	if r.Body != nil {
		statuses = append(statuses, 406, 408, 413, 415) // those of Server.read
	}
	responses := map[string]*huma.Response{}
	for _, status := range statuses {
		forms := Media{problemType: Problem{}}
		if status != http.StatusMethodNotAllowed {
			maps.Copy(forms, r.failures)
		}
		response := &huma.Response{Description: http.StatusText(status), Content: types.content(forms)}
		if names := errorHeaders[status]; names != nil {
			response.Headers = describeHeaders(names...)
		}
		responses[strconv.Itoa(status)] = response
	}
	return responses
}

// responseHeaders are the headers that responses may have.
var responseHeaders = []Parameter{
	Text(WarningHeader, "a warning, such as of a query that reads a whole table"),
	Text(engineHeader, "the engine that answered").OneOf("cql", "sql"),
	Switch(replayedHeader, "this is the stored response to an earlier request with the same "+keyHeader),
	Text("WWW-Authenticate", "the challenge of Basic authentication"),
	Text("Allow", "a method that the route supports"),
	Text("Retry-After", "seconds to wait before a retry").Integers(0, NoMaximum),
}

// describeHeaders describes some of responseHeaders, and the warning that any response may have.
func describeHeaders(names ...string) map[string]*huma.Param {
	headers := map[string]*huma.Param{}
	for _, h := range responseHeaders {
		if h.Name == WarningHeader || slices.Contains(names, h.Name) {
			headers[h.Name] = &huma.Param{Description: h.Doc, Schema: h.schema()}
		}
	}
	return headers
}
