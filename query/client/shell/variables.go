package shell

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// variables are psql's: :name is a value as it is, :'name' is a string and :"name" is a quoted name. A reference to a
// variable that is not set stays as it is. None is set at first, so a script that sets none is sent unchanged.
type variables map[string]string

const (
	onErrorStop = "ON_ERROR_STOP"
	namePattern = `[A-Za-z_]\w*`
	// referencePattern matches :name, :'name' and :"name".
	referencePattern = `:(?:` + namePattern + `|'` + namePattern + `'|"` + namePattern + `")`
)

var (
	variableName = regexp.MustCompile(`^` + namePattern + `$`)
	reference    = regexp.MustCompile(`^` + referencePattern + `$`)
	switchValues = map[string]bool{
		"": true, "on": true, "true": true, "yes": true, "1": true, "off": false, "false": false, "no": false, "0": false,
		"t": true, "y": true, "f": false, "n": false,
	}
)

// fixedSettings are the variables with which psql changes what runs or commits, and how this shell always behaves.
var fixedSettings = map[string]struct {
	on     bool
	advice string
}{
	"AUTOCOMMIT":        {true, "start a transaction with BEGIN"},
	"ON_ERROR_ROLLBACK": {false, "use SAVEPOINT and ROLLBACK TO"},
	"SINGLESTEP":        {false, "type the statements one by one"},
	"SINGLELINE":        {false, "end each statement with a semicolon"},
}

func checkVariable(name, value string) error {
	on, isSwitch := switchValues[strings.ToLower(value)]
	fixed, isFixed := fixedSettings[name]
	switch {
	case !variableName.MatchString(name):
		return fmt.Errorf("invalid variable name %q: use letters, digits and underscores, and no digit at the start", name)
	case name != onErrorStop && strings.EqualFold(name, onErrorStop):
		return fmt.Errorf("%s would have no effect: write %s in upper case", name, onErrorStop)
	case name == onErrorStop && !isSwitch:
		return fmt.Errorf("invalid value %q for %s: use on or off", value, name)
	case isFixed && (!isSwitch || on != fixed.on):
		return fmt.Errorf("%s cannot be changed: %s", name, fixed.advice)
	}
	return nil
}

func (v variables) set(name, value string) error {
	if err := checkVariable(name, value); err != nil {
		return err
	}
	v[name] = value
	return nil
}

func (v variables) names() []string { return slices.Sorted(maps.Keys(v)) }

func (v variables) stopOnError() bool {
	value, isSet := v[onErrorStop]
	return !isSet || switchValues[strings.ToLower(value)]
}

// expand returns what a reference stands for, or the reference itself if its variable is not set.
func (v variables) expand(ref string) (text string, isSet bool) {
	value, isSet := v[strings.Trim(ref, `:'"`)]
	switch {
	case !isSet:
		return ref, false
	case ref[1] == '\'':
		return types.QuoteString(value), true
	case ref[1] == '"':
		return `"` + strings.ReplaceAll(value, `"`, `""`) + `"`, true
	}
	return value, true
}

// substitute replaces the references in a statement. It does not look for references in the values.
func (v variables) substitute(statement string) string {
	if len(v) == 0 || !strings.Contains(statement, ":") {
		return statement
	}
	var out strings.Builder
	write := func(text string) {
		if before := out.String(); before != "" && text != "" && wouldMerge(before[len(before)-1], text[0]) {
			out.WriteByte(' ')
		}
		out.WriteString(text)
	}
	done := 0
	for at, ref := range references(statement) {
		if value, isSet := v.expand(ref); isSet {
			write(statement[done:at])
			write(value)
			done = at + len(ref)
		}
	}
	write(statement[done:])
	return out.String()
}

// wouldMerge reports whether two adjacent characters would begin a comment, as in 1-:n with a negative n, or change how
// a quoted value is read, as in E:'text'.
func wouldMerge(left, right byte) bool {
	if right == '\'' || right == '"' {
		return left == right || left == '&' || isWordByte(left)
	}
	return left == '-' && right == '-' || left == '/' && (right == '/' || right == '*')
}

// references yields the offset and the text of each reference outside strings and comments. A colon that follows a key
// or a bound, as in {'a':'b'}, {street:name} and list[1:n], is a separator and begins no reference.
func references(statement string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		brackets := []string{"("}
		previous, colon := "(", -1 // colon is the offset of the previous token, if that begins a quoted reference
		for at, token := range syntax.Tokens(statement, 0) {
			start := colon
			colon = -1
			switch {
			case token == "(" || token == "[" || token == "{":
				brackets = append(brackets, token)
			case token == ")" || token == "]" || token == "}":
				brackets = brackets[:max(1, len(brackets)-1)]
			case token[0] != ':':
			case strings.HasSuffix(statement[:at], "'") && len(brackets) > 1: // as in json_object('a':'b')
			case brackets[len(brackets)-1] != "(" && endsOperand(previous):
			case token == ":":
				colon = at
			default:
				start = at
			}
			if start >= 0 {
				if ref := statement[start : at+len(token)]; reference.MatchString(ref) && !yield(start, ref) {
					return
				}
			}
			previous = token
		}
	}
}

var wordsBeforeOperands = strings.Fields("AND BETWEEN CASE ELSE ILIKE LIKE NOT OR THEN WHEN")

func endsOperand(token string) bool {
	return !strings.ContainsAny(token[len(token)-1:], "([{,:+-*/<>=~!@#%^&|") &&
		!slices.Contains(wordsBeforeOperands, strings.ToUpper(token))
}

// quotedArgument matches a part of an argument in single or double quotes.
const quotedArgument = `'(?:[^'\\\n]|''|\\.)*'|"[^"\n]*"`

var (
	argumentPart   = regexp.MustCompile(`::|` + referencePattern + `|` + quotedArgument + `|(?s:.)`)
	argumentEscape = regexp.MustCompile(`''|\\(?:[0-7]{3}|x[[:xdigit:]]{2}|.)`)
)

// arguments splits the rest of a command's line at spaces, as psql does. Single quotes keep spaces and have C's escapes.
// Double quotes keep spaces, and stay. References are replaced outside both.
func (v variables) arguments(line string) (args []string, err error) {
	var arg strings.Builder
	begun := false
	for _, part := range argumentPart.FindAllString(line+" ", -1) {
		switch {
		case part == " " || part == "\t":
			if begun {
				args, begun = append(args, arg.String()), false
				arg.Reset()
			}
			continue
		case part == "'" || part == `"`:
			return nil, fmt.Errorf("the quote %s is not closed on this line", part)
		case part == "`":
			return nil, errors.New("the shell runs no commands in backquotes: pass their output with --set NAME=VALUE")
		case part[0] == '\'':
			part = argumentEscape.ReplaceAllStringFunc(part[1:len(part)-1], unescapeArgument)
		case reference.MatchString(part):
			part, _ = v.expand(part)
		}
		arg.WriteString(part)
		begun = true
	}
	return args, nil
}

func unescapeArgument(escape string) string {
	if text, err := strconv.Unquote(`"` + escape + `"`); err == nil && escape != "''" {
		return text
	}
	return escape[1:]
}
