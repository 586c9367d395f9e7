package metalog

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func addSecretSamples(all map[string][]byte, st *State) {
	e := &Entry{Kind: EntrySecret, ID: [16]byte{97}, Secret: Secret{Generation: 2, Keys: [][]byte{{1, 2}, {3}}}}
	st, _, err := Apply(st, e)
	if err != nil {
		panic(err)
	}
	all["entry-secret"], all["snapshot-secret"] = e.Append(nil), st.Append(nil)
}

func TestOnlyTheFirstOfTwoSecretsCounts(t *testing.T) {
	st, err := DecodeState(samples()["snapshot-spans"])
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []error{nil, ErrInvalid} {
		e := &Entry{Kind: EntrySecret, ID: [16]byte{96, byte(i)}, Secret: Secret{Keys: [][]byte{fmt.Append(nil, "key", i)}}}
		if st, _, err = Apply(st, e); !errors.Is(err, want) || string(st.Secret.Keys[0]) != "key0" {
			t.Errorf("entry %d: %v, and the secret is %q", i, err, st.Secret.Keys)
		}
		if text := fmt.Sprintf("%s %+v", e.Secret, e); strings.Contains(text, "key"+fmt.Sprint(i)) || strings.Contains(text, "107 101") {
			t.Errorf("the key is printed: %s", text)
		}
	}
}
