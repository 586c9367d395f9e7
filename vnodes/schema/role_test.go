package schema

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// play applies changes one after the other, each as its bytes say it.
func play(t interface{ Fatal(...any) }, c *Catalog, changes ...*Change) *Catalog {
	for i, ch := range changes {
		read, err := DecodeChange(ch.Append(nil))
		if err != nil {
			t.Fatal(i, err)
		}
		if c, _, err = c.Apply(read, c.Epoch+1); err != nil {
			t.Fatal(i, err)
		}
	}
	return c
}

func roleChange(op Op, name string) *Change { return &Change{Op: op, Name: name} }

func grantOf(op Op, role string, p Permissions, on Resource) *Change {
	return &Change{Op: op, Name: role, Role: RoleDef{Resource: on[0], Permissions: p}}
}

func keyspaceFor(owner, name string) *Change {
	return &Change{Op: CreateKeyspace, Keyspace: name, Owner: owner, Class: simpleStrategy, Replication: map[string]string{factorOption: "1"}}
}

// TestAccess: what is granted counts below its resource and for members, and ends with what it is for.
func TestAccess(t *testing.T) {
	member := roleChange(GrantRole, "staff")
	member.Role.Member = "ann"
	table := &Change{Op: CreateTable, Keyspace: "ks", Name: "t", Owner: "ann", Columns: []ColumnDef{{Name: "k", Type: "int", Kind: PartitionKey}}}
	c := play(t, Empty(), roleChange(CreateRole, "ann"), roleChange(CreateRole, "staff"), member, keyspaceFor("staff", "ks"), keyspaceFor("", "kssu"),
		grantOf(Grant, "ann", MaySelect, TablesResource("kssu")), table)
	may := func(c *Catalog, role string, p Permissions, on Resource, want bool) {
		t.Helper()
		if got := c.Roles.Access(role).May(p, on); got != want {
			t.Errorf("%s %v on %s: %t", role, p.Names(), on, got)
		}
	}
	may(c, "ann", MayModify, TableResource("ks", "t"), true)
	may(c, "ann", MayCreate, TablesResource("ks"), true) // by staff
	may(c, "staff", MayModify, TableResource("ks", "t"), true)
	may(c, "staff", MaySelect, TableResource("kssu", "t"), false)
	may(c, "ann", MaySelect, TableResource("kssu", "t"), true)
	may(c, "ann", MaySelect, KeyspaceResource("kssu"), false)
	may(c, "ann", MaySelect, KeyspaceResource(""), false)

	dropped := play(t, c, &Change{Op: DropKeyspace, Keyspace: "ks"}, keyspaceFor("", "ks"))
	may(dropped, "ann", MayModify, TableResource("ks", "t"), false)
	may(dropped, "ann", MaySelect, TableResource("kssu", "t"), true) // its name begins alike
	may(play(t, c, roleChange(DropRole, "staff"), &Change{Op: DropTable, Keyspace: "ks", Name: "t"}), "ann", MayModify, TableResource("ks", "t"), false)
	if c.Roles.Access("nobody") != nil {
		t.Error("who isn't there has access")
	}
}

// TestRolesChangeNoSchema: drivers have nothing to read again, and no table another epoch.
func TestRolesChangeNoSchema(t *testing.T) {
	before := play(t, Empty(), keyspaceFor("", "ks"))
	after := play(t, before, roleChange(CreateRole, "ann"))
	if before.Digest != after.Digest || before.Epoch != after.Epoch || after == before {
		t.Error("a role changed the schema")
	}
	if again := play(t, after, &Change{Op: CreateRole, Name: "ann", IfExists: true}, grantOf(Revoke, "ann", MaySelect, KeyspaceResource("ks"))); again != after {
		t.Error("nothing was changed, and the catalog is another one")
	}
}

// TestRoleHistories: after any changes the catalog reads back, nobody is a member of himself, and size is that of the bytes.
func TestRoleHistories(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "b", "c", "d"})
	rapid.Check(t, func(t *rapid.T) {
		c := Empty()
		for range rapid.IntRange(1, 40).Draw(t, "changes") {
			ch := &Change{Op: Op(rapid.IntRange(int(CreateRole), int(Revoke)).Draw(t, "op")), Name: names.Draw(t, "role"), Owner: names.Draw(t, "owner")}
			ch.Role.Member, ch.Role.Resource = names.Draw(t, "member"), RoleResource(names.Draw(t, "on"))[0]
			ch.Role.Permissions = Permissions(rapid.IntRange(0, int(CQLPermissions)).Draw(t, "permissions"))
			if rapid.Bool().Draw(t, "hash") {
				ch.Role.Hash = &ch.Role.Member
			}
			read, err := DecodeChange(ch.Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			next, _, err := c.Apply(read, 1)
			if err != nil {
				if !errors.Is(err, ErrInvalid) && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrExists) {
					t.Fatal(err)
				}
				continue
			}
			c = next
		}
		bytes := c.Append(nil)
		back, err := DecodeCatalog(bytes)
		if err != nil || !slices.Equal(back.Append(nil), bytes) || c.Size() != len(bytes) || back.Digest != c.Digest {
			t.Fatal("doesn't read back", err)
		}
		for _, name := range c.Roles.Names() {
			one, _ := c.Roles.Role(name)
			for _, of := range one.MemberOf {
				if slices.Contains(c.Roles.Access(of).Roles, name) {
					t.Fatalf("%s is a member of itself by %s", name, of)
				}
			}
		}
	})
}

// TestAccessAllocatesNothing: each request of a role asks.
func TestAccessAllocatesNothing(t *testing.T) {
	c := play(t, Empty(), roleChange(CreateRole, "ann"), grantOf(Grant, "ann", MaySelect, KeyspaceResource("")))
	on := TableResource("ks", "t")
	if n := testing.AllocsPerRun(100, func() {
		if !c.Roles.Access("ann").May(MaySelect, on) {
			t.Error("refused")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
