package jsontree

import (
	"encoding/hex"
	"testing"
)

func TestExtendedKindsAreStringsAndArraysInJSON(t *testing.T) {
	one, _ := NewNumber("1")
	ten, _ := NewNumber("10")
	for _, c := range []struct {
		node        Node
		bytes, text string
	}{
		{NewBinary([]byte{0, 0xFF}), "07044150383d", `"AP8="`},
		{NewSet([]Node{ten, one, ten}), "08080302003103020231", `[1, 10]`},
		{NewText("a\x00\\"), "0905615c305c5c", `"a\\0\\\\"`},
		{NewText(`a\0`), "0203615c30", `"a\\0"`},
	} {
		if got := hex.EncodeToString([]byte(c.node)); got != c.bytes {
			t.Errorf("%s is stored as %s, want %s", c.text, got, c.bytes)
		}
		if err := Validate(c.node.Document()); err != nil {
			t.Errorf("%s: %v", c.text, err)
		}
		plain, err := Parse(c.text)
		if got := string(c.node.AppendText(nil)); err != nil || got != c.text || c.node.TextBytes() != len(got) {
			t.Errorf("the text is %s, want %s (%v)", got, c.text, err)
		}
		if Compare(c.node, plain) != 0 || string(c.node.AppendKey(nil)) != string(plain.AppendKey(nil)) {
			t.Errorf("%s does not equal its text", c.text)
		}
	}
}

func TestExtendedKindsMustBeCanonical(t *testing.T) {
	one, _ := NewNumber("1")
	set := func(elements ...Node) Node { return "\x08" + NewArray(elements)[1:] }
	for name, n := range map[string]Node{
		"binary without padding": "\x07\x03AP8",
		"no zero to escape":      "\x09\x01a",
		"an unknown escape":      "\x09\x04\\0\\x",
		"an empty set":           set(),
		"a repeated element":     set(one, one),
		"descending elements":    set(NewString("b"), NewString("a")),
		"text and binary":        set(NewString("A"), NewBinary([]byte("x"))),
		"text and a number":      set(NewString("a"), one),
		"a set of booleans":      set(TrueNode),
		"a binary key":           "\x06\x04\x07\x00" + NullNode,
		"the next kind":          "\x0a\x00",
	} {
		if Validate(n.Document()) == nil {
			t.Errorf("%s is valid", name)
		}
	}
}
