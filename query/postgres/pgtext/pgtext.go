// Package pgtext handles values in PostgreSQL's text format outside the PostgreSQL port. The shell, the commands and
// HTTP get such values inside a database, because CQL's types cannot hold all of PostgreSQL's values. Start reading at
// Type, then AppendJSON.
package pgtext

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/vnodes/types"
)

const classPrefix = "postgresql."

// Type returns the custom CQL type of texts of a PostgreSQL type. The name is that of pg_type, such as int4 or _text.
func Type(name string) *types.Type { return &types.Type{Kind: types.Custom, Name: classPrefix + name} }

// NameOf returns the name that Type was given, or "" for any other type.
func NameOf(t *types.Type) string {
	if name, ok := strings.CutPrefix(t.Name, classPrefix); ok && t.Kind == types.Custom {
		return name
	}
	return ""
}

// IsNumber reports whether a name is that of a numeric type.
func IsNumber(name string) bool {
	switch name {
	case "int2", "int4", "int8", "oid", "float4", "float8", "numeric":
		return true
	}
	return false
}

// IsJSON reports whether the JSON form of a type's values is their text.
func IsJSON(name string) bool { return name == "json" || name == "jsonb" }

// IsArray reports whether a name is that of an array type.
func IsArray(name string) bool { return strings.HasPrefix(name, "_") }

var timestampParts = regexp.MustCompile(`^(\S+) ([\d:.]+)([-+]\d\d)?(:[\d:]+)?( BC)?$`)

// AppendJSON appends a value on one line, as to_json converts it. A nil text is NULL. A numeric becomes a string,
// because most JSON parsers would round it.
func AppendJSON(dst []byte, name string, text []byte) []byte {
	switch {
	case text == nil:
		return append(dst, "null"...)
	case name == "bool" && string(text) == "t":
		return append(dst, "true"...)
	case name == "bool":
		return append(dst, "false"...)
	case IsArray(name) && bytes.HasPrefix(text, []byte("{")):
		return appendArray(dst, name[1:], text)
	case IsJSON(name), IsNumber(name) && name != "numeric":
		if out := bytes.NewBuffer(dst); json.Compact(out, text) == nil { // NaN and Infinity become strings
			return out.Bytes()
		}
	case name == "timestamp", name == "timestamptz":
		if m := timestampParts.FindSubmatch(text); m != nil {
			if m[3] != nil && m[4] == nil {
				m[4] = []byte(":00")
			}
			text = bytes.Join([][]byte{m[1], []byte("T"), m[2], m[3], m[4], m[5]}, nil)
		}
	}
	return types.AppendJSONString(dst, text)
}

// appendArray converts an array of any dimensions, as the server writes it.
func appendArray(dst []byte, elementType string, text []byte) []byte {
	for len(text) > 0 {
		if i := strings.IndexByte("{,}", text[0]); i >= 0 {
			dst, text = append(dst, "[,]"[i]), text[1:]
			continue
		}
		var element []byte
		element, text = cutElement(text)
		dst = AppendJSON(dst, elementType, element)
	}
	return dst
}

// cutElement returns the array element with which a text begins, or nil for NULL.
func cutElement(text []byte) (element, rest []byte) {
	if text[0] != '"' {
		end := bytes.IndexAny(text, ",}")
		if end < 0 {
			end = len(text)
		}
		if string(text[:end]) == "NULL" {
			return nil, text[end:]
		}
		return text[:end], text[end:]
	}
	element = []byte{}
	for i := 1; i < len(text); i++ {
		if text[i] == '"' {
			return element, text[i+1:]
		}
		if text[i] == '\\' && i+1 < len(text) {
			i++
		}
		element = append(element, text[i])
	}
	return element, nil
}

var elementEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// FromJSON is the reverse of AppendJSON. A string may also have any text that the type accepts, except that for json
// and jsonb it is the document. REQUIRES: value is valid JSON without surrounding space.
func FromJSON(name string, value json.RawMessage) ([]byte, error) {
	switch {
	case string(value) == "null":
		return nil, nil
	case IsJSON(name):
	case value[0] == '"':
		var text string
		err := json.Unmarshal(value, &text)
		return []byte(text), err
	case value[0] == '[' && IsArray(name):
		return arrayFromJSON(name[1:], value)
	}
	return value, nil
}

func arrayFromJSON(elementType string, value json.RawMessage) ([]byte, error) {
	var elements []json.RawMessage
	if err := json.Unmarshal(value, &elements); err != nil {
		return nil, err
	}
	texts := make([]string, len(elements))
	for i, element := range elements {
		text, err := FromJSON(elementType, element)
		if err != nil {
			return nil, err
		}
		if texts[i] = "NULL"; text != nil {
			texts[i] = `"` + elementEscapes.Replace(string(text)) + `"`
		}
	}
	return []byte("{" + strings.Join(texts, ",") + "}"), nil
}

// Parse converts a text that the server has written to a value of a scalar type. A timestamp requires types.MicrosType.
func Parse(t *types.Type, text string) ([]byte, error) {
	switch utc := (datetime.Session{Zone: time.UTC}); {
	case t.IsMicros():
		micros, err := datetime.ParseInstant(text, utc)
		return types.AppendInt64(nil, micros), err
	case t.Kind == types.Date:
		day, err := datetime.ParseDate(text, utc)
		return types.AppendUint32(nil, uint32(day+types.DateCenter)), err
	case t.Kind == types.Boolean:
		text = strconv.FormatBool(text == "t")
	case t.Kind == types.Blob:
		text = strings.Replace(text, `\x`, "0x", 1)
	}
	return t.ParseText(text)
}
