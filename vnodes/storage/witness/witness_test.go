package witness

import (
	"bytes"
	"testing"
)

func TestWitness(t *testing.T) {
	var b []byte
	b = append(b, "junk "+logMagic...)
	b = AppendRecord(b, Subject{logMagic, 7}, 100)
	b = append(AppendRecord(b, Subject{logMagic, 8}, 900), logMagic...)
	b = AppendRecord(b, Subject{logMagic, 7}, 300)
	b = AppendRecord(b, Subject{logMagic, 7}, 200)
	if got := Furthest(b, 7); got != 300 {
		t.Errorf("got %d", got)
	}
	flipped := bytes.Clone(b)
	flipped[bytes.LastIndex(b, AppendRecord(nil, Subject{logMagic, 7}, 300))+20] ^= 1
	if got := Furthest(flipped, 7); got != 200 {
		t.Errorf("a flipped witness counts: %d", got)
	}
	if got := Furthest(b, 9); got != 0 {
		t.Errorf("another log's witness counts: %d", got)
	}
}

func TestManifestWitnesses(t *testing.T) {
	var b []byte
	b = AppendRecord(b, Subject{manifestMagic, 7}, 100)
	b = AppendRecord(b, Subject{manifestMagic, 7}, 300)
	b = AppendRecord(b, Subject{manifestMagic, 8}, 900)
	for number, want := range map[uint64]int64{7: 300, 8: 900, 9: 0} {
		if got := Decode(b)[Subject{manifestMagic, number}]; got != want {
			t.Errorf("manifest %d: %d, want %d", number, got, want)
		}
	}
	if got := Decode(b[:len(b)-1])[Subject{manifestMagic, 8}]; got != 0 {
		t.Errorf("a torn witness counts: %d", got)
	}
}
