package pgwire

import (
	"encoding/hex"
	"testing"
)

// The bytes are those of PostgreSQL's numeric_send.
func TestNumericInBinaryFormat(t *testing.T) {
	for text, want := range map[string]string{
		"0":                         "0000000000000000",
		"0.00":                      "0000000000000002",
		"7":                         "00010000000000000007",
		"-12.50":                    "0002000040000002000c1388",
		"9999":                      "0001000000000000270f",
		"10000":                     "00010001000000000001",
		"100000000.0":               "00010002000000010001",
		"0.00001":                   "0001fffe0000000503e8",
		"10000.00001":               "000400010000000500010000000003e8",
		"-123456789012345678901.05": "0007000540000002000109291a85007b11d722c501f4",
	} {
		if got, err := encodeNumeric(text); err != nil || hex.EncodeToString(got) != want {
			t.Errorf("%s: got %x, %v; want %s", text, got, err, want)
		}
	}
}
