package regex

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode"
)

// classes are the contents of a bracket expression for each character class, as in the locale C.UTF-8.
var classes = map[string]string{
	"alpha": `\pL\p{Nl}`, "alnum": `\pL\p{Nl}\p{Nd}`, "word": `\pL\p{Nl}\p{Nd}_`, "upper": `\p{Lu}`, "lower": `\p{Ll}`,
	"digit": `0-9`, "xdigit": `0-9A-Fa-f`, "ascii": `\x00-\x7f`, "blank": ` \t`, "cntrl": `\x00-\x1f\x7f-\x9f`,
	"space": `\t-\r \x{1680}\x{2000}-\x{2006}\x{2008}-\x{200a}\x{2028}\x{2029}\x{205f}\x{3000}`,
	"punct": `\pP\pS`, "graph": `\pL\pM\pN\pP\pS`, "print": `\pL\pM\pN\pP\pS\p{Zs}`,
}

var (
	classEscapes     = map[rune]string{'d': "digit", 's': "space", 'w': "word"}
	characterEscapes = map[rune]rune{
		'a': '\a', 'b': '\b', 'B': '\\', 'e': 0x1b, 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v',
	}
	// The braces and \p are RE2's syntax, which PostgreSQL refuses and earlier releases accepted.
	hexEscape     = regexp.MustCompile(`^(?:u([[:xdigit:]]{4})|U([[:xdigit:]]{8})|x([[:xdigit:]]+)|x\{([[:xdigit:]]+)\})`)
	unicodeEscape = regexp.MustCompile(`^[pP](?:\{\^?\w+\}|[A-Z])`)
	octalEscape   = regexp.MustCompile(`^(?:0[0-7]{0,2}|[1-3][0-7]{2})`)
)

func character(r rune) string {
	if 'a' <= r && r <= 'z' || r > unicode.MaxASCII && unicode.IsLetter(r) {
		return string(r)
	}
	return fmt.Sprintf(`\x{%x}`, r)
}

// escape translates what follows a backslash outside of brackets.
func (t *translator) escape() piece {
	for _, letter := range "mMyY" {
		if t.accept(string(letter)) {
			return t.constrain(wordConstraint(letter))
		}
	}
	switch {
	case t.accept("A"):
		t.anchored = true
		return piece{text: `\A`, constraint: true}
	case t.accept("Z"), t.accept("z"):
		return piece{text: `\z`, constraint: true}
	case t.accept("Q"):
		var quoted string
		quoted, t.rest, _ = strings.Cut(t.rest, `\E`)
		return piece{text: regexp.QuoteMeta(quoted), width: len(quoted)}
	}
	if class := t.classEscape(); class != "" {
		return piece{text: "[" + class + "]", width: 1}
	}
	return piece{text: character(t.characterEscape()), width: 1}
}

// classEscape reads \d and its like, if one follows, and returns it as the content of a bracket expression.
func (t *translator) classEscape() string {
	if escape := unicodeEscape.FindString(t.rest); escape != "" && t.accept(escape) {
		return t.counted(`\` + escape)
	}
	for letter, name := range classEscapes {
		if t.accept(string(letter)) {
			return t.counted(classes[name])
		}
		if t.accept(string(unicode.ToUpper(letter))) {
			t.counted(classes[name])
			return complements[name]
		}
	}
	return ""
}

func (t *translator) counted(class string) string {
	if strings.HasPrefix(strings.ToLower(class), `\p`) {
		t.classes++
	}
	if t.classes > maxClasses {
		t.fail(ErrUnsupported, fmt.Sprintf("more than %d Unicode classes; use a simpler pattern", maxClasses))
	}
	return class
}

// complements are the contents of a bracket expression for \D, \S and \W.
var complements = func() map[string]string {
	all := map[string]string{}
	for _, name := range classEscapes {
		tree, _ := syntax.Parse("[^"+classes[name]+"]", syntax.Perl) // the classes are valid
		var ranges strings.Builder
		for i := 0; i < len(tree.Rune); i += 2 {
			fmt.Fprintf(&ranges, `\x{%x}-\x{%x}`, tree.Rune[i], tree.Rune[i+1])
		}
		all[name] = ranges.String()
	}
	return all
}()

func (t *translator) characterEscape() rune {
	if m := hexEscape.FindStringSubmatch(t.rest); m != nil && t.accept(m[0]) {
		n, err := strconv.ParseInt(strings.Join(m[1:], ""), 16, 32)
		if err != nil || n > unicode.MaxRune {
			t.fail(ErrInvalid, `invalid escape \ sequence`)
		}
		return rune(n)
	}
	if digits := octalEscape.FindString(t.rest); digits != "" && t.accept(digits) {
		n, _ := strconv.ParseInt(digits, 8, 32)
		return rune(n)
	}
	atEnd := t.rest == ""
	switch r := t.next(); {
	case characterEscapes[r] != 0:
		return characterEscapes[r]
	case r == 'c' && t.rest != "":
		return t.next() & 0x1f
	case '1' <= r && r <= '9':
		t.fail(ErrUnsupported, `back references, such as \1`)
	case atEnd || r <= unicode.MaxASCII && unicode.IsLetter(r):
		t.fail(ErrInvalid, `invalid escape \ sequence`)
	default:
		return r
	}
	return 0
}

// bracket translates what follows [.
func (t *translator) bracket() string {
	var out strings.Builder
	out.WriteString("[")
	if t.accept("^") {
		if out.WriteString("^"); t.stopAtNewline {
			out.WriteString(`\n`)
		}
	}
	for first := true; first || !t.accept("]"); first = false {
		if t.rest == "" {
			t.fail(ErrInvalid, "brackets [] not balanced")
			break
		}
		low, class := t.bracketItem()
		if !t.atRange() {
			out.WriteString(low)
			continue
		}
		if t.accept("-"); class { // as in [\w-.], which PostgreSQL refuses and earlier releases accepted
			out.WriteString(low + character('-'))
			continue
		}
		high, highClass := t.bracketItem()
		if highClass || t.atRange() {
			t.fail(ErrInvalid, "invalid character range")
		}
		out.WriteString(low + "-" + high)
	}
	return out.String() + "]"
}

func (t *translator) atRange() bool { return len(t.rest) > 1 && t.rest[0] == '-' && t.rest[1] != ']' }

func (t *translator) bracketItem() (text string, class bool) {
	switch {
	case t.accept("[:"):
		var name string
		if name, t.rest, _ = strings.Cut(t.rest, ":]"); classes[name] == "" {
			t.fail(ErrInvalid, "invalid character class")
		}
		if t.ignoreCase && (name == "upper" || name == "lower") {
			name = "alpha"
		}
		return t.counted(classes[name]), true
	case t.accept("[."), t.accept("[="):
		r := t.next()
		if !t.accept(".]") && !t.accept("=]") {
			t.fail(ErrUnsupported, "collating elements of several characters")
		}
		return character(r), false
	case t.accept(`\`):
		if class := t.classEscape(); class != "" {
			return class, true
		}
		return character(t.characterEscape()), false
	}
	return character(t.next()), false
}
