package sql

import (
	"regexp"
	"slices"
	"strings"
)

// FunctionNames lists the names of all built-in functions in order, without operators.
func FunctionNames() []string {
	names := RegisteredNames()
	for _, topic := range FunctionDocs() { // table functions are listed only here
		for _, f := range topic.Functions {
			for signature := range strings.Lines(f.Signatures) {
				name, _, _ := strings.Cut(signature, "(")
				names = append(names, name)
			}
		}
	}
	isName := regexp.MustCompile(`^[a-z]\w*$`).MatchString
	names = slices.DeleteFunc(names, func(name string) bool { return !isName(name) || name == "like" || name == "ilike" })
	slices.Sort(names)
	return slices.Compact(names)
}
