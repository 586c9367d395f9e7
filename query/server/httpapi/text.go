package httpapi

import (
	"bytes"
	"encoding/json"
	"mime"
	"net/http"
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// This file reads a body that is a statement without JSON around it, as in curl -d 'SELECT …'.

const (
	textType = "text/plain"
	sqlType  = "application/sql"
)

// statementStart matches a keyword, a parenthesis or a comment.
var statementStart = regexp.MustCompile(`^\x{feff}?\s*([A-Za-z(]|--|/[*/])`)

// isStatement reports whether a request's body is a statement, and not JSON or an attempt at JSON.
func isStatement(r *http.Request, body []byte) bool {
	return !isJSONType(contentType(r)) && statementStart.Match(body) && !json.Valid(body)
}

// readStatement returns such a statement. Any web page can have a browser post text, so a browser must label it with
// sqlType, which requires a preflight request.
func readStatement(r *http.Request, body []byte) (string, *Problem) {
	if contentType(r) != sqlType && mayBeBrowser(r) {
		return "", problemf(http.StatusUnsupportedMediaType, wire.CodeProtocol,
			`a browser must send a statement as JSON, such as {"cql": "SELECT …"}, or with the Content-Type %s`, sqlType)
	}
	if at := invalidUTF8(body); at >= 0 {
		return "", badJSON(body, at, "the body is not UTF-8")
	}
	text := string(bytes.TrimPrefix(body, []byte("\ufeff")))
	if contentType(r) == urlencodedType && !strings.ContainsAny(text, "\r\n") && endsInLineComment(text) {
		return "", problemf(http.StatusBadRequest, wire.CodeProtocol, "the statement has a line comment and no line end, "+
			"so the comment may hide a part of it: curl -d removes a file's line ends. Use --data-binary @FILE, "+
			"or remove the comment")
	}
	return text, nil
}

// endsInLineComment reports whether a token after a text would be read only on a new line.
func endsInLineComment(text string) bool {
	isRead := func(gap string) bool {
		for at := range syntax.Tokens(text+gap+";", 0) {
			if at > len(text) {
				return true
			}
		}
		return false
	}
	return (strings.Contains(text, "--") || strings.Contains(text, "//")) && !isRead(" ") && isRead("\n")
}

// contentType returns the media type of a request's body, or "" if it has none that is valid.
func contentType(r *http.Request) string {
	header := r.Header.Get("Content-Type")
	if header == jsonType || header == urlencodedType {
		return header
	}
	kind, _, err := mime.ParseMediaType(header)
	if err != nil {
		return ""
	}
	return kind
}
