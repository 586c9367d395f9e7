package httpapi

import (
	"net/http"
	"reflect"
	"regexp"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
)

// pathParameter finds the parameters of a path.
var pathParameter = regexp.MustCompile(`\{(\w+)\}`)

// openAPI writes the document, without links to anywhere.
func (s *Server) openAPI() *huma.OpenAPI {
	o := &s.opts
	registry := huma.NewMapRegistry("#/components/schemas/", huma.DefaultSchemaNamer)
	doc := &huma.OpenAPI{
		OpenAPI: "3.1.0",
		Info: &huma.Info{Title: "nodedb", Version: "1", Description: "A wide-column database over HTTP. Errors are application/problem+json (RFC 9457).",
			License: &huma.License{Name: "Apache License 2.0", Identifier: "Apache-2.0"}},
		Components: &huma.Components{Schemas: registry},
	}
	for _, r := range s.routes() {
		doc.AddOperation(r.operation(registry))
	}
	if o.Ingest != nil {
		describeInflux(doc, registry)
		describePrometheus(doc, registry)
	}
	for i := range o.Extra {
		doc.AddOperation(o.Extra[i].operation(registry))
	}
	describeLogins(doc, o.Authenticate != nil)
	for _, name := range []string{"QueryRequest", "BatchStatement"} {
		describeParams(registry.Map()[name])
	}
	return doc
}

func (r *Route) operation(registry huma.Registry) *huma.Operation {
	op := &huma.Operation{Method: r.Method, Path: r.Path, OperationID: r.ID, Summary: r.Summary, Description: r.Description,
		Responses: map[string]*huma.Response{}}
	schemaOf := func(v any) *huma.Schema { return registry.Schema(reflect.TypeOf(v), true, "") }
	for _, name := range pathParameter.FindAllStringSubmatch(r.Path, -1) {
		op.Parameters = append(op.Parameters, &huma.Param{Name: name[1], In: "path", Required: true, Schema: &huma.Schema{Type: huma.TypeString}})
	}
	for _, p := range r.Parameters {
		op.Parameters = append(op.Parameters, p.describe())
	}
	if r.Path == uploadPath {
		op.RequestBody = uploadBody()
	}
	if r.keyed {
		op.Parameters = append(op.Parameters, &huma.Param{Name: keyHeader, In: "header", Schema: &huma.Schema{Type: huma.TypeString},
			Description: "A unique text chosen by the client, such as a UUID. For one day, a repeated request with the " +
				"same key is not run again on any node, and gets the first response."})
	}
	if r.Body != nil {
		op.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{jsonType: {Schema: schemaOf(r.Body)}}}
	}
	ok := &huma.Response{Description: "Success", Content: map[string]*huma.MediaType{}}
	if r.Answer != nil {
		ok.Content[jsonType] = &huma.MediaType{Schema: schemaOf(r.Answer)}
	}
	if r.Line != nil {
		ok.Content[ndjsonType] = &huma.MediaType{Schema: schemaOf(r.Line)}
	}
	if len(ok.Content) == 0 {
		ok.Content["text/plain"] = &huma.MediaType{Schema: &huma.Schema{Type: huma.TypeString}}
	}
	op.Responses["200"] = ok
	for _, status := range append([]int{http.StatusMethodNotAllowed}, r.Errors...) {
		op.Responses[strconv.Itoa(status)] = &huma.Response{Description: http.StatusText(status),
			Content: map[string]*huma.MediaType{problemType: {Schema: schemaOf(Problem{})}}}
	}
	return op
}

func (p Parameter) describe() *huma.Param {
	values := &huma.Schema{Type: huma.TypeString}
	switch p.Kind {
	case KindSwitch:
		values.Type = huma.TypeBoolean
	case KindRepeated:
		values = &huma.Schema{Type: huma.TypeArray, Items: values}
	case KindText, KindList:
	}
	return &huma.Param{Name: p.Name, In: "query", Description: p.Doc, Schema: values}
}

// describeLogins declares the ways to log in. An empty requirement says that no login is needed.
func describeLogins(doc *huma.OpenAPI, required bool) {
	doc.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"password": {Type: "http", Scheme: "basic", Description: "A role and its password."},
		"token":    {Type: "http", Scheme: "bearer", Description: "A token from /v1/token."},
	}
	if doc.Security = []map[string][]string{{"password": {}}, {"token": {}}}; !required {
		doc.Security = append(doc.Security, map[string][]string{})
	}
	for path, item := range doc.Paths {
		if isOpen(path) {
			item.Get.Security = []map[string][]string{{}}
		}
	}
}

// describeParams says what reflection can't: params is an array or an object.
func describeParams(s *huma.Schema) {
	old := s.Properties["params"]
	s.Properties["params"] = &huma.Schema{Description: old.Description, OneOf: []*huma.Schema{
		{Type: huma.TypeArray, Items: &huma.Schema{}}, {Type: huma.TypeObject, AdditionalProperties: true}, {Type: "null"},
	}}
}
