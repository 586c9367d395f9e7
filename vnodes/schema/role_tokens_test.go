package schema

import "testing"

func TestEndedTokensAreStoredAndBounded(t *testing.T) {
	c := Empty()
	apply := func(op Op, def RoleDef) *Role {
		t.Helper()
		change, err := DecodeChange((&Change{Op: op, Name: "ann", Role: def}).Append(nil))
		if err == nil {
			c, _, err = c.Apply(change, c.Epoch+1)
		}
		if err == nil {
			c, err = DecodeCatalog(c.Append(nil))
		}
		if err != nil || c.size != len(c.Append(nil)) {
			t.Fatalf("the catalog has a wrong size, or %v", err)
		}
		ann, _ := c.Roles.Role("ann")
		return ann
	}
	apply(CreateRole, RoleDef{Hash: new("a")})
	apply(AlterRole, RoleDef{EndToken: &TokenEnd{Number: 30, Expired: 10}})
	apply(AlterRole, RoleDef{Hash: new("b")})
	ann := apply(AlterRole, RoleDef{EndToken: &TokenEnd{Number: 20, Expired: 5}})
	for token, want := range map[int64]bool{10: true, 11: false, 20: true, 25: false, 30: true, 31: false} {
		if ann.HasEnded(token) != want {
			t.Errorf("token %d has ended: %t", token, !want)
		}
	}
	if with, without := c.Append(nil)[0], EndedTokens.RemovedFrom(c).Append(nil)[0]; with != privateLayout || without != 4 {
		t.Errorf("the catalog has version %d, and %d without tokens", with, without)
	}
	full := *ann
	for i := range int64(MaxEndedTokens) {
		full.endToken(&TokenEnd{Number: 100 + 2*i})
	}
	if len(full.ended) != 1+MaxEndedTokens || !full.HasEnded(20) || !full.HasEnded(100) || full.HasEnded(101) {
		t.Errorf("%d tokens are listed, from %d on", len(full.ended), full.ended[:3])
	}
	if ann = apply(AlterRole, RoleDef{EndToken: &TokenEnd{Number: 50, Expired: 40}}); len(ann.ended) != 2 {
		t.Errorf("expired tokens stay listed: %d", ann.ended)
	}
}
