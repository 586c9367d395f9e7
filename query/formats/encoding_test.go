package formats

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/unicode"
)

func TestDeclaredEncodings(t *testing.T) {
	for _, c := range []struct {
		enc         encoding.Encoding
		given, text string
	}{
		{encoding.Nop, "", "id,name\n1,上海\n2,Zoë 😊 \uFFFD"},
		{encoding.Nop, "us-ascii", "id,name\n1,Zoë\n"},
		{charmap.Windows1250, "windows-1250", "id,name\n1,Gdańsk\n2,5 €\n"},
		{unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "", "id,name\n1,上海\n2,😊\n"},
		{unicode.UTF16(unicode.BigEndian, unicode.UseBOM), "windows-1252", "id,name\n1,ਪੰਜਾਬ\n2,😊\n"},
		{unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), "utf-16be", "id,name\n1,a\n"},
		{japanese.ISO2022JP, "iso-2022-jp", "id,名前\n1,東京\n"},
	} {
		text, err := (&Options{Charset: c.given}).decode(iotest.OneByteReader(strings.NewReader(encoded(t, c.enc, c.text))))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(text); err != nil || string(got) != c.text {
			t.Errorf("%v: got %q, %v", c.enc, got, err)
		}
	}
}

func TestOtherBytesAreRefusedWhenTheFileIsOpened(t *testing.T) {
	const rows = 300_000
	for _, c := range []struct {
		text string
		o    Options
		says string
	}{
		{"id,name\n1,a\n2,Gda\xF1sk\n", Options{}, "line 3 is not valid UTF-8"},
		{"id,name\r1,Zo\xC3", Options{Charset: "utf-8"}, "line 2 is not valid UTF-8"},
		{utf8Mark + "{\"a\": \"\xE9\"}\n", Options{}, "line 1 is not valid UTF-8"},
		{"id,name\n" + strings.Repeat("1,é\n", rows) + "2,\xE9\n", Options{}, fmt.Sprint("line ", rows+2, " is not")},
		{"id,name\n1,\x81\x20\n", Options{Encoding: "shift_jis"}, "line 2 is not valid shift_jis"},
		{"\xFF\xFEa\x00\n\x00\x00\xDCb\x00", Options{}, "line 2 is not valid UTF-16"},
		{"i\x00d\x00\n\x001\x00", Options{}, "line 1 has zero bytes"},
		{"id\n1\n", Options{Charset: "klingon"}, `unknown encoding "klingon"`},
	} {
		for name, open := range map[string]func(string, io.Reader) (*Input, error){"file": Keep, "pipe": OpenReader} {
			in, err := open(name, strings.NewReader(c.text))
			if err != nil {
				t.Fatal(err)
			}
			f, err := Open(in, c.o)
			if err == nil && name == "pipe" && len(c.text) > SampleBytes { // A pipe cannot be read ahead.
				_, err = fieldsOf(f)
			}
			if said := fmt.Sprint(err); !strings.Contains(said, c.says) || !strings.Contains(said, "--encoding") {
				t.Errorf("%.40q in a %s: %v", c.text, name, err)
			}
			in.Close()
		}
	}
}

func TestTextBeforeJSONIsNamed(t *testing.T) {
	const rows = `[{"id": 1}]` + "\n"
	for text, cause := range map[string]string{
		"// people\n" + rows: "comment", "/* a\nb */ " + rows: "comment", "# a\n\n# b\n" + `{"id": 1}`: "comment",
		"```json\n" + rows + "```\n": "fence", "Here it is:\n\n```\n" + rows + "```\n": "fence",
	} {
		if _, _, err := loadText(t, text, people, Options{}, Given{}); !errors.Is(err, ErrInput) || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
