package fields

import (
	"errors"
	"strings"
	"testing"
)

var errInvalid = errors.New("invalid")

func TestReaderRefusesDamagedFields(t *testing.T) {
	uvarint := func(r *Reader) any { return r.Uvarint("field", 300) }
	canonical := func(r *Reader) any { return r.Canonical("field", 300) }
	flag := func(r *Reader) any { return r.Bool("field") }
	text := func(r *Reader) any { return r.Text("field") }
	for _, c := range []struct {
		read  func(*Reader) any
		input string
		want  any // nil: it is refused
	}{
		{uvarint, "\xAC\x02", uint64(300)}, {uvarint, "\x81\x00", uint64(1)},
		{uvarint, "\xAD\x02", nil}, {uvarint, "\x80", nil}, {uvarint, strings.Repeat("\x80", 10) + "\x00", nil},
		{canonical, "\x00", uint64(0)}, {canonical, "\xAC\x02", uint64(300)}, {canonical, "\x81\x00", nil},
		{flag, "\x01", true}, {flag, "\x02", nil}, {flag, "", nil}, {flag, "\x01\x00", nil},
		{text, "\x02ab", "ab"}, {text, "\x00", ""}, {text, "\x03ab", nil}, {text, "\x81\x00a", nil},
	} {
		r := Reader{Rest: []byte(c.input), Invalid: errInvalid}
		got := c.read(&r)
		if errors.Is(r.End("input"), errInvalid) {
			got = nil
		}
		if got != c.want {
			t.Errorf("%q gives %v, want %v", c.input, got, c.want)
		}
	}
}

func TestReaderKeepsItsFirstFailure(t *testing.T) {
	r := Reader{Rest: []byte{7, 7}, Invalid: errInvalid}
	r.ID("id")
	if got := r.Byte("kind"); got != 0 || r.End("input").Error() != "invalid: bad id" {
		t.Errorf("got %d, %v", got, r.Err)
	}
}
