package httpapi

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/nodedb/nodedb/query/changes/changefeed"
)

const schemaPrefix = "#/components/schemas/"

// schemas turns the forms of a Route's bodies into JSON Schemas.
type schemas struct{ huma.Registry }

// schemaNames names the types whose Go names are ambiguous without their package.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[changefeed.Event]():    "ChangeEvent",
	reflect.TypeFor[changefeed.Schema]():   "ChangeSchema",
	reflect.TypeFor[changefeed.Column]():   "ChangeColumn",
	reflect.TypeFor[changefeed.Resolved](): "ChangeResolved",
	reflect.TypeFor[changefeed.Progress](): "ChangeProgress",

	reflect.TypeOf(changefeed.Schema{}.Schema):     "ChangeTable",
	reflect.TypeOf(changefeed.Progress{}.Progress): "ChangeSnapshot",
}

func newSchemas() schemas {
	return schemas{huma.NewMapRegistry(schemaPrefix, func(t reflect.Type, hint string) string {
		return cmp.Or(schemaNames[t], huma.DefaultSchemaNamer(t, hint))
	})}
}

func (s schemas) content(media Media) map[string]*huma.MediaType {
	content := map[string]*huma.MediaType{}
	for mediaType, form := range media {
		content[mediaType] = &huma.MediaType{Schema: s.of(form)}
	}
	return content
}

func (s schemas) of(form any) *huma.Schema {
	switch form := form.(type) {
	case string:
		return &huma.Schema{Type: huma.TypeString, Description: form}
	case rawBytes:
		return &huma.Schema{Description: string(form)} // OpenAPI 3.1 gives them no type
	case union:
		alternatives := new(huma.Schema)
		for _, one := range form.forms {
			alternatives.AnyOf = append(alternatives.AnyOf, s.of(one))
		}
		s.Map()[form.name] = alternatives
		return &huma.Schema{Ref: schemaPrefix + form.name}
	case formFields:
		return form.schema()
	}
	return s.Schema(reflect.TypeOf(form), true, "")
}

func (f formFields) schema() *huma.Schema {
	object := &huma.Schema{Type: huma.TypeObject, Properties: map[string]*huma.Schema{}}
	if f.file != "" {
		object.Properties[f.file] = &huma.Schema{Type: huma.TypeString, Format: "binary"}
		object.Required = []string{f.file}
	}
	for _, p := range f.fields {
		object.Properties[p.Name] = p.schema()
		object.Properties[p.Name].Description = p.Doc
		if p.required {
			object.Required = append(object.Required, p.Name)
		}
	}
	return object
}

func (p Parameter) schema() *huma.Schema {
	value := &huma.Schema{Type: huma.TypeString}
	for _, choice := range p.rule.choices {
		value.Enum = append(value.Enum, choice)
	}
	if p.rule.numeric {
		value.Type, value.Minimum = huma.TypeNumber, &p.rule.least
		if p.rule.whole {
			value.Type, value.Format = huma.TypeInteger, "int64"
		}
		if p.rule.most != NoMaximum {
			value.Maximum = &p.rule.most
		}
	}
	switch p.Kind {
	case KindSwitch:
		value.Type = huma.TypeBoolean
	case KindRepeated, KindList:
		return &huma.Schema{Type: huma.TypeArray, Items: value}
	case KindText:
	}
	return value
}

// complete corrects the schemas where huma's reflection differs from what is read and written.
func (s schemas) complete() {
	for name, object := range s.Map() {
		t := s.TypeFromRef(schemaPrefix + name)
		if t == nil { // a union
			continue
		}
		for _, field := range reflect.VisibleFields(t) {
			member := cmp.Or(memberName(field), field.Name)
			if property := object.Properties[member]; property != nil {
				correctMember(property, field, slices.Contains(object.Required, member))
			}
		}
	}
	for _, name := range []string{"QueryRequest", "BatchStatement"} {
		s.Map()[name].Properties["params"].OneOf = []*huma.Schema{
			{Type: huma.TypeArray, Items: &huma.Schema{}}, {Type: huma.TypeObject, AdditionalProperties: true}, {Type: "null"},
		}
	}
	s.Map()["QueryRequest"].Properties["page_state"].Nullable = true // so that a loop can pass on what it received
}

// correctMember makes a member's schema say what encoding/json writes.
func correctMember(member *huma.Schema, field reflect.StructField, required bool) {
	switch kind := field.Type.Kind(); {
	case strings.Contains(field.Tag.Get("json"), ",string"):
		*member = huma.Schema{Type: huma.TypeString, Description: member.Description}
	case kind == reflect.Array && member.ContentEncoding != "": // only slices of bytes are in Base64
		*member = huma.Schema{
			Type: huma.TypeArray, Items: &huma.Schema{Type: huma.TypeInteger}, Description: member.Description,
		}
	case !required || field.Tag.Get("nullable") == "false":
	case kind == reflect.Pointer && member.Ref != "":
		*member = huma.Schema{AnyOf: []*huma.Schema{{Ref: member.Ref}, {Type: "null"}}, Description: member.Description}
	case kind == reflect.Map, kind == reflect.Slice:
		member.Nullable = member.Type != ""
	}
}
