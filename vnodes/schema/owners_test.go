package schema

import (
	"bytes"
	"testing"
)

func TestGoldenPrivileges(t *testing.T) {
	database := DatabaseResource("db")
	create := &Change{Op: CreateKeyspace, Keyspace: "db", Owner: "ann", Role: RoleDef{SQL: true}}
	create.Class, create.Replication = simpleStrategy, map[string]string{factorOption: "1"}
	create.SQL().Place = &Place{"db", "public"}
	revoke := &Change{Op: Revoke, Name: PublicRole}
	revoke.Role = RoleDef{SQL: true, Resource: database[0], Permissions: DatabasePrivileges}
	c := Empty()
	for _, ch := range []*Change{{Op: CreateRole, Name: "ann"}, {Op: CreateRole, Name: "bob"}, create, revoke} {
		decoded, err := DecodeChange(ch.Append(nil))
		if err == nil {
			c, _, err = c.Apply(decoded, c.Epoch+1)
		}
		if err != nil || ch.Role.SQL != (ch.Version() == 13) {
			t.Fatalf("%+v has version %d: %v", ch, ch.Version(), err)
		}
	}
	golden(t, "change-privileges", revoke.Append(nil))
	golden(t, "catalog-privileges", c.Append(nil))
	read, err := DecodeCatalog(c.Append(nil))
	if err != nil || !bytes.Equal(read.Append(nil), c.Append(nil)) {
		t.Fatalf("the catalog is not read back: %v", err)
	}
	if roles := read.Roles; roles.OwnerOf(database) != "ann" || roles.Access("bob").MayConnect("db") {
		t.Error("the decoded catalog has lost the owner, or the REVOKE from PUBLIC")
	}
}
