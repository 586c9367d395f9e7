package syntax

import (
	"slices"
	"strings"
)

// ReplaceQualifier writes to.NAME for each from.NAME in a text, if has accepts the NAME.
func ReplaceQualifier(source, from, to string, has func(name string) bool) string {
	if !plainName.MatchString(to) || slices.Contains(reserved, to) || slices.Contains(clauses, to) || slices.Contains(telling, to) {
		to = `"` + strings.ReplaceAll(to, `"`, `""`) + `"`
	}
	isName := func(t token) bool { return t.kind == word || t.kind == quoted }
	isDot := func(t token) bool { return t.kind == symbol && t.text == "." }
	var out strings.Builder
	done := 0
	for before, t := (token{}), scan(source, 0); t.kind != end; before, t = t, scan(source, t.end) {
		if !isName(t) || t.text != from || isDot(before) {
			continue
		}
		dot := scan(source, t.end)
		if name := scan(source, dot.end); isDot(dot) && isName(name) && has(name.text) {
			out.WriteString(source[done:t.at] + to)
			done = t.end
		}
	}
	return out.String() + source[done:]
}
