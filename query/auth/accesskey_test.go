package auth

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func firstKey(c *Checker, role string) (AccessKey, bool, error) {
	keys, shared, err := c.AccessKeys(role)
	return append(keys, AccessKey{})[0], shared, err
}

func TestAccessKeys(t *testing.T) {
	c := newCluster(t)
	here, there := New(c.roles), New(c.roles)
	accepts := func(at *Checker, key AccessKey, want bool, why string) {
		t.Helper()
		secret, login, ok := at.SecretOfKey(key.ID)
		if ok != want || ok && (secret != key.Secret || login.Role != "ann") {
			t.Errorf("%s: %q, %v, %v", why, secret, login, ok)
		}
	}
	here.NodeSecret = []byte("own")
	own, shared, err := firstKey(here, "ann")
	if shared || err != nil {
		t.Fatal(shared, err)
	}
	accepts(there, own, false, "on another node")
	restarted := New(c.roles)
	restarted.NodeSecret = here.NodeSecret
	accepts(restarted, own, true, "after a restart")

	here.Secrets = func() [][]byte { return [][]byte{[]byte("shared")} }
	there.Secrets = func() [][]byte { return [][]byte{[]byte("newer"), []byte("shared")} }
	key, shared, err := firstKey(here, "ann")
	if !shared || err != nil {
		t.Fatal(shared, err)
	}
	accepts(there, key, true, "with the cluster's secret")
	accepts(here, own, true, "from before the node had a certificate")
	for i := range key.ID {
		accepts(here, AccessKey{ID: key.ID[:i] + string(key.ID[i]^1) + key.ID[i+1:]}, false, "changed")
		accepts(here, AccessKey{ID: key.ID[:i]}, false, "cut short")
	}
	_, transfer, _ := here.SecretOfKey(key.ID)
	c.set(t, schema.AlterRole, "ann", "another", true)
	if transfer.Check() == nil {
		t.Error("a running transfer outlasts its key")
	}
	accepts(here, key, false, "after a new password")
	c.set(t, schema.AlterRole, "ann", "another", false)
	key, _, _ = firstKey(here, "ann")
	accepts(here, key, false, "of a role that may not log in")
	if _, _, err := firstKey(here, "nobody"); err == nil {
		t.Error("a role that does not exist got a key")
	}
}

// Clients keep their keys, so the derivation must never change.
func TestAccessKeyDerivationIsStable(t *testing.T) {
	role := &schema.Role{Name: "a.b/c ~é", Hash: "hash"}
	key := deriveKey([]byte("secret"), role, schema.FirstAccessKey)
	if want := (AccessKey{"a~2Eb~2Fc~20~7E~C3~A9.31ebc21a7dd0a88e", "f044a056a86f0d06809fdcd29816a6de6d2dd920", 0}); key != want {
		t.Errorf("got %v, want %v", key, want)
	}
	if name := RoleOfKey(key.ID); name != role.Name {
		t.Errorf("the ID names the role %q", name)
	}
}
