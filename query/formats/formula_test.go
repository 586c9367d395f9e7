package formats

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestSafeCSV(t *testing.T) {
	var out strings.Builder
	w, err := NewWriter(&out, SafeCSV, []Column{{"=n", types.IntType}, {"text", types.VarcharType}})
	if err != nil {
		t.Fatal(err)
	}
	want := "\"'=n\",text\r\n"
	for text, field := range map[string]string{"=1+1": `"'=1+1"`, "+1": `"'+1"`, "-a": `"'-a"`, "@x": `"'@x"`,
		"\t=1": "\"'\t=1\"", " =1": `"' =1"`, "a;=1": `"a;=1"`, "a=1": "a=1", "": `""`} {
		if err := w.Write([][]byte{types.AppendInt32(nil, -5), []byte(text)}); err != nil {
			t.Fatal(err)
		}
		want += "-5," + field + "\r\n"
	}
	if err := w.Close(); err != nil || out.String() != want {
		t.Errorf("%q, want %q: %v", out.String(), want, err)
	}
}
