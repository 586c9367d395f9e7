package tty

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestEscapeInWritesOfAnySize(t *testing.T) {
	const harmless = "a\tb\r\né日本 שלום 👩\u200d💻 \ufffd \\x1b\n"
	for text, want := range map[string]string{
		harmless:                   harmless,
		"\x1b]0;title\a":           `\x1b]0;title\x07`,
		"a\rb\b\x00\x7f\r":         `a\rb\x08\x00\u007f\r`,
		"\u009b2J\x9b2J":           `\u009b2J\x9b2J`,
		"\u202e\u2066\u200f\u2028": `\u202e\u2066\u200f\u2028`,
		"\xc0\x9b\xe2\x1b\xe2\x80": `\xc0\x9b\xe2\x1b\xe2\x80`,
	} {
		if got := Escape(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
		for size := 1; size <= len(text); size++ {
			var got strings.Builder
			e := escaper{to: &got}
			for at := 0; at < len(text); at += size {
				part := text[at:min(len(text), at+size)]
				if n, err := e.Write([]byte(part)); n != len(part) || err != nil {
					t.Fatalf("wrote %d bytes of %q: %v", n, part, err)
				}
			}
			if err := e.control(EraseLine); err != nil || got.String() != want+string(EraseLine) {
				t.Errorf("%q in writes of %d bytes: got %q and error %v", text, size, &got, err)
			}
		}
	}
}

func TestEscapedJSONKeepsItsMeaning(t *testing.T) {
	var all []rune
	for r := range rune(0x3000) {
		all = append(all, r)
	}
	encoded, err := json.Marshal(string(all))
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(Escape(string(encoded))), &got); err != nil || got != string(all) {
		t.Errorf("the text has changed; error: %v", err)
	}
}
