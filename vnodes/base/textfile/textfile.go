// Package textfile reads the text files that users write, such as settings, scripts and keys, also as Windows saves them.
// Start reading at Decode.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read is os.ReadFile followed by Decode.
func Read(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// Decode removes a byte order mark, and converts the text to UTF-8 if the mark is that of UTF-16. All other bytes stay
// as they are. That includes CRLF, which may be part of a quoted value, so the caller's parser must accept it.
func Decode(raw []byte) ([]byte, error) {
	if bytes.HasPrefix(raw, []byte("\xFF\xFE\x00\x00")) || bytes.HasPrefix(raw, []byte("\x00\x00\xFE\xFF")) {
		return nil, errors.New("the encoding UTF-32 is not supported: save the text as UTF-8")
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	// The decoder of UTF-16 silently replaces invalid code units with U+FFFD, which would change a value or a password.
	if converted := !bytes.HasSuffix(raw, text); converted && bytes.Contains(text, []byte("\uFFFD")) {
		return nil, errors.New("the text begins as UTF-16, but is not valid in that encoding, or contains U+FFFD: save it as UTF-8")
	}
	return text, err
}
