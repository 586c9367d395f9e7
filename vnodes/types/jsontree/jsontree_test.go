package jsontree

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the golden file anew")

// ordered are documents in rising order. Those in one row are equal.
var ordered = [][]string{
	{`[]`}, {`null`}, {`""`}, {`"a\n\u0001\"\/"`}, {`"é😀"`, `"\u00e9\ud83d\ude00"`},
	{`-1e30`}, {`-1.5`}, {`0`, `-0`, `0.00`, `0e5`}, {`0.001`, `1e-3`, `0.10e-2`}, {`1`, `1.0`}, {`100`, `1e2`, `1.00E+2`, `100.0`},
	{`12345678901234567890123456789012345678.9`}, {`false`}, {`true`}, {`[null]`}, {`[[]]`}, {`[1, 2]`, ` [ 1.0 , 2 ] `},
	{`{}`}, {`{"a": 1}`, `{"a": 2, "a": 1}`}, {`{"aa": {"": []}, "b": "` + strings.Repeat("x", 130) + `"}`},
}

func mustParse(t *testing.T, text string) Node {
	t.Helper()
	n, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return n
}

// Documents are stored, so their bytes must not change.
func TestGolden(t *testing.T) {
	var got []byte
	for _, row := range ordered {
		for _, text := range row {
			n := mustParse(t, text)
			got = fmt.Appendf(got, "%s\n  text  %s\n  bytes %x\n", strings.TrimSpace(text), n.AppendText(nil), n.Document())
		}
	}
	const path = "../../../testdata/types/json.golden"
	if *rewrite {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("the format differs from %s (%v):\n%s", path, err, got)
	}
}

func TestOrderAndKeys(t *testing.T) {
	for i, left := range ordered {
		for j, right := range ordered {
			a, b := mustParse(t, left[0]), mustParse(t, right[len(right)-1])
			order, sameKey := Compare(a, b), bytes.Equal(a.AppendKey(nil), b.AppendKey(nil))
			if (order < 0) != (i < j) || (order == 0) != (i == j) || sameKey != (i == j) {
				t.Errorf("%s and %s: order %d, same key %t", a.AppendText(nil), b.AppendText(nil), order, sameKey)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	deepest := mustParse(t, nested(MaxDepth))
	if _, err := Parse(nested(MaxDepth + 1)); !errors.Is(err, ErrDeep) {
		t.Errorf("deep text: %v", err)
	}
	if err := Validate(NewArray([]Node{deepest}).Document()); !errors.Is(err, ErrDeep) {
		t.Errorf("deep document: %v", err)
	}
	if _, err := Parse("[" + strings.Repeat("1e1000,", 17_000) + "0]"); !errors.Is(err, ErrLarge) {
		t.Errorf("short text that expands: %v", err)
	}
	for _, text := range []string{``, `{`, `01`, `[1,]`, `1 2`, `NaN`, `"\u0000"`, `"\ud83d"`, "\"\xff\"", `1e1001`, `1e-1002`, `1e99999999999`} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
	for why, document := range map[string]string{
		"a later version": "\xFA\x01\x00", "an unknown kind": "\xF9\x0A\x00", "a long length": "\xF9\x01\x80\x00",
		"unsorted keys": "\xF9\x06\x0A\x02\x01b\x01\x00\x02\x01a\x01\x00", "a leading zero": "\xF9\x03\x03\x0001",
	} {
		if Validate(document) == nil {
			t.Errorf("a document with %s is accepted", why)
		}
	}
}

// FuzzDocument takes its input both as text and as a document. Whatever is accepted is canonical.
func FuzzDocument(f *testing.F) {
	for _, row := range ordered {
		n, err := Parse(row[0])
		if err != nil {
			f.Fatal(err)
		}
		f.Add(row[len(row)-1])
		f.Add(n.Document())
	}
	f.Fuzz(func(t *testing.T, input string) {
		n, err := Parse(input)
		switch {
		case err == nil:
			children := 0
			for range TextChildren(input) {
				children++
			}
			if TextKind(input) != n.Kind() || children < n.Len() || Validate(n.Document()) != nil {
				t.Fatalf("%q gives %x", input, n)
			}
		case Validate(input) == nil:
			n = Root(input)
		default:
			return
		}
		text := string(n.AppendText(nil))
		if again := mustParse(t, text); again != n || n.TextBytes() != len(text) {
			t.Fatalf("%x is written as %s (%d bytes expected), which gives %x", n, text, n.TextBytes(), again)
		}
	})
}
