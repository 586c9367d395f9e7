package httpapi

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

// QueryRequest is the body of POST /v1/query.
type QueryRequest struct {
	CQL         string          `json:"cql" doc:"one statement; with database, several run as one transaction" example:"SELECT * FROM nyc.airports WHERE faa = ?"`
	Params      json.RawMessage `json:"params,omitempty" doc:"bind parameters, as an array or an object by name; numbers of any size are read exactly, also from strings"`
	Consistency string          `json:"consistency,omitempty" doc:"consistency level; LOCAL_QUORUM by default" example:"QUORUM"`
	Serial      string          `json:"serial_consistency,omitempty" doc:"SERIAL (the default) or LOCAL_SERIAL, for lightweight transactions"`
	Keyspace    string          `json:"keyspace,omitempty" doc:"default keyspace for table names; with database, the default schema"`
	Database    string          `json:"database,omitempty" doc:"run in this database, as on the PostgreSQL port; the language is then sql"`
	Language    string          `json:"language,omitempty" enum:"auto,sql" doc:"auto (the default): CQL answers what it can, and SQL the rest; sql: SQL answers every SELECT"`
	PageSize    int             `json:"page_size,omitempty" minimum:"1" maximum:"10000" doc:"maximum rows per page; 5000 by default"`
	Unpaged     bool            `json:"unpaged,omitempty" doc:"return all rows in one response, as ORDER BY with IN on the partition key requires"`
	PageState   *string         `json:"page_state,omitempty" doc:"page_state of the previous response, to get the next page"`

	BigintsAsStrings bool `json:"bigints_as_strings,omitempty" doc:"return bigint, counter and varint values as strings, which JavaScript does not round"`
	EscapeFormulas   bool `json:"escape_formulas,omitempty" doc:"in CSV, put an apostrophe before text that a spreadsheet would run as a formula"`
}

// BatchRequest is the body of POST /v1/batch.
type BatchRequest struct {
	Statements  []BatchStatement `json:"statements" nullable:"false" maxItems:"65535" doc:"INSERT, UPDATE and DELETE statements, applied together"`
	Type        string           `json:"type,omitempty" enum:"logged,unlogged,counter" doc:"logged by default"`
	Consistency string           `json:"consistency,omitempty" doc:"consistency level; LOCAL_QUORUM by default"`
	Serial      string           `json:"serial_consistency,omitempty" doc:"SERIAL (the default) or LOCAL_SERIAL, for lightweight transactions"`
	Keyspace    string           `json:"keyspace,omitempty" doc:"default keyspace for table names; with database, the default schema"`
	Database    string           `json:"database,omitempty" doc:"run any SQL statements in this database, as one transaction"`
	Timestamp   *int64           `json:"timestamp,omitempty" doc:"write timestamp in µs since 1970; the server's clock by default"`

	BigintsAsStrings bool `json:"bigints_as_strings,omitempty" doc:"return bigint, counter and varint values as strings, which JavaScript does not round"`
}

// BatchStatement is one statement of a batch.
type BatchStatement struct {
	CQL    string          `json:"cql" doc:"one CQL statement"`
	Params json.RawMessage `json:"params,omitempty" doc:"bind parameters, as an array or an object by name; numbers of any size are read exactly, also from strings"`
}

// read reads a request's body into v, strictly.
func (s *Server) read(w http.ResponseWriter, r *http.Request, v any) *Problem {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(s.opts.BodyTimeout)) // a test's recorder has none
	asked, acceptsText := v.(*QueryRequest)
	if p := checkHeaders(r, acceptsText); p != nil {
		return p
	}
	if r.ContentLength > s.opts.MaxBody {
		return s.tooLarge()
	}
	m := meterOf(r)
	body, err := io.ReadAll(meteredReader{http.MaxBytesReader(w, r.Body, s.opts.MaxBody), m})
	var tooLarge *http.MaxBytesError
	switch {
	case m.Err() != nil:
		return charge(m, 0)
	case errors.As(err, &tooLarge):
		return s.tooLarge()
	case errors.Is(err, os.ErrDeadlineExceeded):
		return problemf(http.StatusRequestTimeout, wire.CodeProtocol, "the body did not arrive within %v", s.opts.BodyTimeout)
	case err != nil:
		return problemf(http.StatusBadRequest, wire.CodeProtocol, "the body could not be read: %v", err)
	}
	// Only now: before it answers an error, net/http reads what is left of the body, and that must end too.
	_ = control.SetReadDeadline(time.Time{})
	defer m.ReleaseTo(len(body))
	var p *Problem
	if acceptsText && isStatement(r, body) {
		asked.CQL, p = readStatement(r, body)
	} else if p = charge(m, itemBytes*commasOutsideStrings(body)); p == nil {
		p = cmp.Or(checkContentType(r, false), decode(body, v))
	}
	if p == nil && r.URL.RawQuery != "" {
		p = setMembers(v, r.URL.Query())
	}
	return p
}

func (s *Server) tooLarge() *Problem {
	return problemf(http.StatusRequestEntityTooLarge, wire.CodeInvalid, "the body may have at most %d bytes; "+
		"split the batch, or load files with `nodedb load`",
		s.opts.MaxBody)
}

// checkContentType refuses a body that says it is no JSON, nor with acceptsText a statement. curl calls its -d a form.
func checkContentType(r *http.Request, acceptsText bool) *Problem {
	ct, kind := r.Header.Get("Content-Type"), contentType(r)
	if ct == "" || isJSONType(kind) || kind == urlencodedType || acceptsText && (kind == textType || kind == sqlType) {
		return nil
	}
	return problemf(http.StatusUnsupportedMediaType, wire.CodeProtocol, "Content-Type %q is not supported; use %s", ct, jsonType)
}

func isJSONType(kind string) bool {
	return kind == jsonType || kind == "text/json" || strings.HasSuffix(kind, "+json")
}

// checkHeaders refuses bodies that cannot be read, and clients that accept no format of the answer.
func checkHeaders(r *http.Request, acceptsText bool) *Problem {
	if e := r.Header.Get("Content-Encoding"); e != "" && !strings.EqualFold(e, "identity") {
		return problemf(http.StatusUnsupportedMediaType, wire.CodeProtocol, "Content-Encoding %q is not supported; "+
			"send the body uncompressed", e)
	}
	if p := checkContentType(r, acceptsText); p != nil {
		return p
	}
	if negotiate(r) == "" {
		advice := "use " + jsonType + ", " + ndjsonType + " or " + csvType
		if why := whyNoCSV(r); why != "" {
			advice = "use " + jsonType + " (" + why + ")"
		}
		return problemf(http.StatusNotAcceptable, wire.CodeProtocol, "Accept %q is not supported; %s",
			r.Header.Get("Accept"), advice)
	}
	return nil
}

// decode reads JSON strictly: unknown and repeated members, a second value and bytes that are not UTF-8 are errors with their place.
func decode(body []byte, v any) *Problem {
	if len(bytes.TrimSpace(body)) == 0 {
		return badJSON(body, 0, `the body is empty; expected a JSON object such as {"cql": "SELECT …"}`)
	}
	err := jsonv2.Unmarshal(body, v, strictly)
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return badJSON(body, int(syntax.ByteOffset), syntaxText(syntax))
	}
	if meaning, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		return badJSON(body, int(meaning.ByteOffset), meaningText(meaning))
	}
	if err != nil {
		return badJSON(body, 0, err.Error())
	}
	return nil
}

// strictly has the options of decode. The members of a request match in any case.
var strictly = jsonv2.JoinOptions(jsonv2.RejectUnknownMembers(true),
	jsonv2.MatchCaseInsensitiveNames(true), json.MatchCaseSensitiveDelimiter(true))

func invalidUTF8(b []byte) int {
	if utf8.Valid(b) {
		return -1
	}
	for i := 0; ; {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n <= 1 {
			return i
		}
		i += n
	}
}

func syntaxText(e *jsontext.SyntacticError) string {
	if errors.Is(e, jsontext.ErrDuplicateName) {
		return fmt.Sprintf("the member %q is given twice", e.JSONPointer.LastToken())
	}
	return fmt.Sprintf("not JSON: %v", e.Err)
}

// statementNames are what other APIs call the member "cql".
var statementNames = []string{"sql", "query", "statement", "q"}

func meaningText(e *jsonv2.SemanticError) string {
	switch name := e.JSONPointer.LastToken(); {
	case errors.Is(e, jsonv2.ErrUnknownName) && slices.Contains(statementNames, strings.ToLower(name)):
		return fmt.Sprintf(`unknown member %q; a statement goes into "cql", whether it is CQL or SQL`, name)
	case errors.Is(e, jsonv2.ErrUnknownName):
		return fmt.Sprintf("unknown member %q; see /openapi.json", name)
	case e.JSONPointer == "":
		return "expected a JSON object, got " + givenKinds[e.JSONKind]
	default:
		return fmt.Sprintf("%q can't be %s; expected %s", name, givenKinds[e.JSONKind], expectedKinds[e.GoType.Kind()])
	}
}

// These name what a value is, and what it should have been.
var (
	givenKinds = map[jsontext.Kind]string{
		'{': "an object", '[': "an array", '"': "a string", '0': "a number", 't': "true or false", 'f': "true or false",
	}
	expectedKinds = map[reflect.Kind]string{
		reflect.Struct: "an object", reflect.Slice: "an array", reflect.String: "a string", reflect.Bool: "true or false",
		reflect.Int: "a whole number", reflect.Int64: "a whole number",
	}
)

// badJSON is a 400 with the line and column of a byte of the body.
func badJSON(body []byte, offset int, text string) *Problem {
	before := body[:max(0, min(offset, len(body)))]
	p := newProblem(http.StatusBadRequest, wire.CodeProtocol, text)
	p.Line = 1 + bytes.Count(before, []byte("\n"))
	p.Column = len(before) - (bytes.LastIndexByte(before, '\n') + 1) + 1
	p.Detail = fmt.Sprintf("line %d, column %d: %s", p.Line, p.Column, text)
	return p
}

// levels reads both consistency levels.
func (s *Server) levels(level, serial string) (l, sl consistency.Level, p *Problem) {
	l, sl = s.opts.Consistency, consistency.Serial
	var err error
	if level != "" {
		if l, err = consistency.ParseLevel(level); err != nil {
			return l, sl, invalidf("consistency: %v", err)
		}
	}
	if serial != "" {
		if sl, err = consistency.ParseLevel(serial); err != nil || sl != consistency.Serial && sl != consistency.LocalSerial {
			return l, sl, invalidf("serial_consistency: expected SERIAL or LOCAL_SERIAL, got %q", serial)
		}
	}
	return l, sl, nil
}

// params gives a query's options, without its values.
func (s *Server) params(q *QueryRequest, stream bool) (*query.Params, *Problem) {
	if strings.TrimSpace(q.CQL) == "" {
		return nil, invalidf(`"cql" is missing: set it to the statement to run`)
	}
	level, serial, p := s.levels(q.Consistency, q.Serial)
	if p != nil {
		return nil, p
	}
	if q.PageSize < 0 || q.PageSize > maxPageSize {
		return nil, invalidf("page_size: expected 1 to %d, got %d", maxPageSize, q.PageSize)
	}
	out := &query.Params{Level: level, Serial: serial, PageSize: q.PageSize, Timestamp: query.NoTimestamp}
	switch {
	case q.Unpaged && q.PageSize > 0:
		return nil, invalidf("unpaged and page_size cannot be used together")
	case q.Unpaged:
	case q.PageSize == 0 && stream:
		out.PageSize = s.opts.StreamPage
	case q.PageSize == 0:
		out.PageSize = s.opts.PageSize
	}
	if q.PageState != nil {
		state, err := base64.RawURLEncoding.DecodeString(*q.PageState)
		if err != nil || len(state) == 0 {
			return nil, invalidf("page_state: expected the unchanged page_state of an earlier response")
		}
		out.PageState = state
	}
	return out, nil
}
