package udf

import (
	"encoding/json"
	"strings"
	"testing"
)

func call(body, value string) (string, error) {
	v, err := (&Function{Args: []string{"a"}, Body: body}).Call(nil, []json.RawMessage{[]byte(value)})
	return string(v), err
}

func TestValues(t *testing.T) {
	for _, c := range [][3]string{
		{"return a", `{"__proto__":[1.5,null,{"x":true}],"b":"é"}`, `{"__proto__":[1.5,null,{"x":true}],"b":"é"}`},
		{"return [typeof a.constructor, typeof a.m.toString, 'valueOf' in a]", `{"m":{}}`, `["undefined","undefined",false]`},
		{"for (const w of ['constructor', '__proto__']) a[w] = (a[w] ?? 0) + 1; return a", `{}`, `{"constructor":1,"__proto__":1}`},
		{"return [a.hasOwnProperty('m'), a.m.hasOwnProperty('constructor'), typeof a.constructor, '' + a]", `{"m":{}}`, `[true,false,"undefined","[object Object]"]`},
		{"for (const w of ['constructor', 'hasOwnProperty']) a[w] = (a[w] ?? 0) + 1; return a", `{}`, `{"constructor":1,"hasOwnProperty":1}`},
		{"for (const k in a) if (a.hasOwnProperty(k)) a[k]++; else throw k; return a", `{"constructor":1}`, `{"constructor":2}`},
		{"return a + 2n", "9007199254740993", `"9007199254740995"`},
		{"return new Set(a)", "[1,1,2]", "[1,2]"},
		{"return a / 0", "1", `"Infinity"`},
		{"", "1", "null"},
		{"return typeof require + typeof process", "1", `"undefinedundefined"`},
	} {
		if got, err := call(c[0], c[1]); got != c[2] {
			t.Errorf("%s of %s: %s, %v; want %s", c[0], c[1], got, err, c[2])
		}
	}
}

func TestLimits(t *testing.T) {
	for _, c := range [][2]string{
		{"for (;;) {}", ErrTime.Error()},
		{"const all = []; for (;;) all.push(new ArrayBuffer(1 << 27))", ErrMemory.Error()},
		{"const f = () => f(); f()", "nested deeper"},
		{"throw new Error('no')", "Error: no"},
		{"throw ''", "the function threw"},
		{"return )", "SyntaxError"},
	} {
		if _, err := call(c[0], "1"); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: %v, want %s", c[0], err, c[1])
		}
		if got, err := call("return a + 1", "1"); got != "2" {
			t.Errorf("after %s: %s, %v", c[0], got, err)
		}
	}
}

func BenchmarkCall(b *testing.B) {
	for b.Loop() {
		if _, err := call("return a + 1", "1"); err != nil {
			b.Fatal(err)
		}
	}
}
