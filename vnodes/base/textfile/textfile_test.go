package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	for raw, want := range map[string]string{
		"": "", "\xFF\xFE": "", "a\r\n\xE9": "a\r\n\xE9", "\uFEFFa\uFEFF": "a\uFEFF",
		"\xFF\xFE\xE9\x00\r\x00\n\x00": "é\r\n", "\xFE\xFF\xD8\x3D\xDE\x00": "😀", "\uFEFF\uFFFD\xE9": "\uFFFD\xE9",
	} {
		if got, err := Decode([]byte(raw)); err != nil || string(got) != want {
			t.Errorf("%q gives %q, %v", raw, got, err)
		}
	}
	for _, raw := range []string{"\xFF\xFEa", "\xFF\xFE\x00\xDC", "\xFE\xFF\xD8\x3D", "\xFE\xFF\xDC\x00\xDC\x00",
		"\xFE\xFF\xD8\x3D\x00a", "\xFF\xFE\x00\x00", "\x00\x00\xFE\xFF"} {
		if got, err := Decode([]byte(raw)); err == nil || !strings.Contains(err.Error(), "encoding") {
			t.Errorf("%q gives %q, %v", raw, got, err)
		}
	}
}
