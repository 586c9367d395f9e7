package schema

import (
	"bytes"
	"slices"
	"testing"
)

func TestAccessKeysAreStored(t *testing.T) {
	c := Empty()
	for _, step := range []struct {
		op      Op
		def     RoleDef
		want    []int64
		version byte
	}{
		{CreateRole, RoleDef{Hash: new("a")}, []int64{0}, 4},
		{AlterRole, RoleDef{AddKeys: []int64{7, 1 << 50}}, []int64{0, 7, 1 << 50}, 13},
		{AlterRole, RoleDef{Hash: new("a"), RevokeKeys: []int64{0, 7}}, []int64{1 << 50}, 13},
		{AlterRole, RoleDef{RevokeKeys: []int64{1 << 50}}, nil, 13},
		{AlterRole, RoleDef{Hash: new("b")}, []int64{0}, 4},
	} {
		change, err := DecodeChange((&Change{Op: step.op, Name: "ann", Role: step.def}).Append(nil))
		if err == nil {
			c, _, err = c.Apply(change, c.Epoch+1)
		}
		if err != nil {
			t.Fatal(err)
		}
		stored := c.Append(nil)
		decoded, err := DecodeCatalog(stored)
		if err != nil {
			t.Fatal(err)
		}
		role, _ := decoded.Roles.Role("ann")
		if !slices.Equal(role.AccessKeys(), step.want) || stored[0] != step.version || !bytes.Equal(decoded.Append(nil), stored) ||
			c.Roles.size() != len(c.Roles.append(nil)) {
			t.Errorf("after %+v, version %d has the keys %v", step.def, stored[0], role.AccessKeys())
		}
	}
}
