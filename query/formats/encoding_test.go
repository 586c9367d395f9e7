package formats

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/unicode"
)

func TestSampleEndsAtEveryByte(t *testing.T) {
	for _, c := range []struct {
		enc         encoding.Encoding
		given, text string
	}{
		{encoding.Nop, "", "id,name\n1,上海\n2,Zoë\n"},
		{charmap.Windows1252, "", "id,name\n1,Zoë\n2,5 €\n"},
		{unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "", "id,name\n1,上海\n2,😊\n"},
		{unicode.UTF16(unicode.BigEndian, unicode.UseBOM), "", "id,name\n1,ਪੰਜਾਬ\n2,😊\n"},
		{japanese.ShiftJIS, "shift_jis", "id,名前\n1,東京\n"},
		{japanese.ISO2022JP, "iso-2022-jp", "id,名前\n1,東京\n"},
	} {
		raw := []byte(encoded(t, c.enc, c.text))
		for n := 3; n <= len(raw); n++ {
			o := Options{Encoding: c.given, Context: t.Context(), backslashes: &backslashes{}, charset: &charset{}}
			f := &File{input: &Input{}, o: &o}
			sample, rest, err := f.decode(raw[:n], iotest.OneByteReader(bytes.NewReader(raw[n:])), false)
			var got strings.Builder
			if err == nil {
				_, err = io.Copy(&got, io.MultiReader(bytes.NewReader(sample), rest))
			}
			if err != nil || got.String() != c.text {
				t.Errorf("%v, a sample of %d bytes: got %q, %v", c.enc, n, got.String(), err)
			}
		}
	}
}
