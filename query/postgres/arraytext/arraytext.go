// Package arraytext reads PostgreSQL's text of an array, such as {1,NULL,"a b"}, for SQL and for loaded files.
// Start reading at Split.
package arraytext

import (
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// Space has the characters that are ignored around an element.
const Space = " \t\n\r\v\f"

// ErrDimensions refuses an array of several dimensions.
var ErrDimensions = sqlstate.Errorf(sqlstate.FeatureNotSupported,
	"arrays of more than one dimension are not supported; use jsonb")

// Split calls visit with each element, and stops at the first error.
func Split(literal string, visit func(element string, null bool) error) error {
	malformed := func(why string) error {
		return sqlstate.Errorf(sqlstate.InvalidTextRepresentation, "malformed array literal: %.100q: %s", literal, why)
	}
	s := strings.Trim(literal, Space)
	if bounds, _, found := strings.Cut(s, "]="); found && strings.HasPrefix(bounds, "[") {
		return sqlstate.Errorf(sqlstate.FeatureNotSupported, "array literals with explicit bounds are not supported")
	}
	s, found := strings.CutPrefix(s, "{")
	switch s = strings.TrimLeft(s, Space); {
	case !found:
		return malformed(`it must start with "{"`)
	case s == "}":
		return nil
	case strings.HasPrefix(s, "{"):
		return ErrDimensions
	}
	for {
		var err error
		element, plain, rest := cutElement(strings.TrimLeft(s, Space))
		switch {
		case rest == "" || rest[0] != ',' && rest[0] != '}':
			err = malformed(`an element must be followed by "," or "}"`)
		case plain && element == "":
			err = malformed("an element is missing")
		case rest[0] == '}' && rest != "}":
			err = malformed("text follows the closing brace")
		case plain && strings.EqualFold(element, "null"):
			err = visit("", true)
		default:
			err = visit(element, false)
		}
		if err != nil || rest == "}" {
			return err
		}
		s = rest[1:]
	}
}

// cutElement reads one element. plain means that it has neither quotes nor backslashes.
func cutElement(s string) (element string, plain bool, rest string) {
	s, quoted := strings.CutPrefix(s, `"`)
	var out []byte
	length := 0 // of out, without the white space at its end
	plain = !quoted
	for at := 0; at < len(s); at++ {
		switch c := s[at]; {
		case c == '\\' && at+1 < len(s):
			at++
			out, plain = append(out, s[at]), false
			length = len(out)
		case quoted && c == '"':
			return string(out), false, strings.TrimLeft(s[at+1:], Space)
		case !quoted && strings.IndexByte(`,{}"`, c) >= 0:
			return string(out[:length]), plain, s[at:]
		default:
			if out = append(out, c); strings.IndexByte(Space, c) < 0 {
				length = len(out)
			}
		}
	}
	return "", plain, ""
}
