package plan

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryFunctionIsDocumented(t *testing.T) {
	var documented []string
	for _, topic := range FunctionDocs() {
		for _, f := range topic.Functions {
			for signature := range strings.Lines(f.Signatures) {
				name, _, _ := strings.Cut(signature, "(")
				documented = append(documented, strings.ReplaceAll(name, "_", ""))
				if !slices.Contains(functionNames(), strings.ReplaceAll(name, "TYPE", "int")) || f.Description == "" {
					t.Errorf("%s is no function, or has no description", name)
				}
			}
		}
	}
	blobType := regexp.MustCompile(`^(blobas)\w+$|^\w+(asblob)$`)
	for _, name := range functionNames() {
		short := blobType.ReplaceAllString(strings.ReplaceAll(name, "_", ""), "${1}TYPE${2}")
		if !slices.Contains(documented, short) {
			t.Errorf("%s is missing in functionDocs", name)
		}
	}
}
