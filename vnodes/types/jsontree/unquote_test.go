package jsontree

import (
	"encoding/json/jsontext"
	"strings"
	"testing"
)

func TestStringsWithoutEscapesAreReadAsOthersAre(t *testing.T) {
	for _, quoted := range []string{
		`""`, `"a"`, `" a/b "`, `"é😀"`, "\"\x7f\u2028\ufffd\"", `"` + strings.Repeat("long", 1000) + `"`,
		`"\n"`, `"a\\"`, `"\"a"`, `"\ud83d\ude00"`,
	} {
		want, err := jsontext.AppendUnquote(nil, quoted)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Unquote(quoted); err != nil || got != string(want) {
			t.Errorf("Unquote(%s) = %q, %v, want %q", quoted, got, err, want)
		}
	}
}
