package row

import (
	"fmt"
	"testing"
)

func TestBytesOfAnAdmittedMutation(t *testing.T) {
	const want = "02" + "01000000" + "0200000000000000" + "ac02" + "016b" + "00" + "00"
	m := Mutation{Storage: 1, Token: 2, Key: []byte("k"), Admitted: 300}
	raw := m.Append(nil)
	if got := fmt.Sprintf("%x", raw); got != want || m.Size() != len(raw) {
		t.Errorf("%s of size %d, want %s", got, m.Size(), want)
	}
	if back, rest, err := DecodeMutation(raw); err != nil || len(rest) > 0 || back.Admitted != 300 || string(back.Key) != "k" {
		t.Errorf("%+v, %x, %v", back, rest, err)
	}
	if id, token, err := MutationPlace(raw); id != 1 || token != 2 || err != nil {
		t.Errorf("%d, %d, %v", id, token, err)
	}
}
