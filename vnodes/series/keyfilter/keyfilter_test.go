package keyfilter

import (
	"encoding/binary"
	"testing"
)

func keyOf(texts ...string) []byte {
	key := binary.BigEndian.AppendUint32(nil, uint32(len(texts)/2))
	for _, text := range texts {
		key = append(binary.BigEndian.AppendUint32(key, uint32(len(text))), text...)
	}
	return key
}

func TestPasses(t *testing.T) {
	key := keyOf("dc", "host", "host", "a1", "note", "x\ny")
	for _, c := range []struct {
		terms []Term
		want  bool
	}{
		{nil, true},
		{[]Term{{Equal, "host", "a1"}}, true},
		{[]Term{{Equal, "host", "host"}}, false},
		{[]Term{{Equal, "absent", ""}}, true},
		{[]Term{{NotEqual, "absent", ""}}, false},
		{[]Term{{NotEqual, "host", "a"}}, true},
		{[]Term{{Matches, "host", "a"}}, false},
		{[]Term{{Matches, "host", "a|1"}}, false},
		{[]Term{{Matches, "note", "x.y"}}, true},
		{[]Term{{Matches, "absent", "a*"}}, true},
		{[]Term{{NotMatches, "host", "b."}, {Equal, "dc", "host"}, {Matches, "host", "a."}}, true},
		{[]Term{{Matches, "host", "a."}, {Equal, "dc", "other"}}, false},
	} {
		f, err := New(c.terms...)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Passes(key); got != c.want {
			t.Errorf("%v: %v, want %v", c.terms, got, c.want)
		}
		for n := range key {
			f.Passes(key[:n]) // a damaged key must not panic
		}
	}
	for _, bad := range []Term{{Matches, "a", "("}, {NotMatches + 1, "a", ""}} {
		if _, err := New(bad); err == nil {
			t.Errorf("%v was accepted", bad)
		}
	}
}

func BenchmarkPasses(b *testing.B) {
	key := keyOf("__name__", "node_cpu_seconds_total", "cpu", "1", "instance", "host-17:9100", "job", "node")
	f, _ := New(Term{Equal, "instance", "host-18:9100"})
	for b.Loop() {
		f.Passes(key)
	}
}
