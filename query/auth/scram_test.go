package auth

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// setWithVerifier gives a role a password as this release does.
func (c *cluster) setWithVerifier(t *testing.T, op schema.Op, name, password string) {
	t.Helper()
	hash, err := New(c.roles).Hash(t.Context(), password)
	if err := errors.Join(err, CheckHash(hash)); err != nil {
		t.Fatal(err)
	}
	next, _, err := c.Load().Apply(&schema.Change{Op: op, Name: name, Role: schema.RoleDef{Hash: &hash, Login: new(true)}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	c.Store(next)
}

// prove plays the client up to its final message.
func prove(t *testing.T, s *SCRAM, password string) string {
	t.Helper()
	challenge, err := s.Challenge("n,,n=,r=client")
	fields := strings.Split(challenge, ",")
	salt, errSalt := base64.StdEncoding.DecodeString(fields[1][2:])
	salted, errKey := pbkdf2.Key(sha256.New, password, salt, scramIterations, sha256.Size)
	if err := errors.Join(err, errSalt, errKey); err != nil {
		t.Fatal(err)
	}
	key, final := mac(salted, "Client Key"), "c=biws,"+fields[0]
	stored := sha256.Sum256(key)
	subtle.XORBytes(key, key, mac(stored[:], "n=,r=client,"+challenge+","+final))
	return final + ",p=" + encode(key)
}

func TestSCRAM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		roles := newCluster(t)
		roles.setWithVerifier(t, schema.AlterRole, "ann", "right")
		c := New(roles.roles)
		login := func(user, password string) error {
			s := c.BeginSCRAM(user)
			_, _, err := s.Verify(t.Context(), "127.0.0.1", prove(t, s, password))
			return err
		}
		if _, err := c.Check(t.Context(), "127.0.0.2", "ann", "right"); err != nil {
			t.Errorf("by password: %v", err)
		}
		began := time.Now()
		wrong, unknown := login("ann", "wrong"), login("bob", "right")
		if wrong == nil || refusal(wrong) != strings.ReplaceAll(refusal(unknown), "bob", "ann") || time.Since(began) < firstRest {
			t.Errorf("a wrong password: %v; an unknown role, after %v: %v", wrong, time.Since(began), unknown)
		}
		if err := login("ann", "right"); err != nil {
			t.Error(err)
		}

		first, second := c.BeginSCRAM("ann"), c.BeginSCRAM("ann")
		final := prove(t, first, "right")
		prove(t, second, "right")
		if _, _, err := second.Verify(t.Context(), "127.0.0.1", final); err == nil {
			t.Error("the proof of another exchange was accepted")
		}
		roles.setWithVerifier(t, schema.AlterRole, "ann", "new")
		if _, _, err := first.Verify(t.Context(), "127.0.0.1", final); err == nil {
			t.Error("the former password was accepted")
		}
		time.Sleep(lastRest) // of virtual time
	})
}

func TestUnknownNamesLookLikeRoles(t *testing.T) {
	roles := newCluster(t) // ann has no verifier
	if c := New(roles.roles); c.BeginSCRAM("ann") != nil || c.BeginSCRAM("nobody") != nil {
		t.Error("SCRAM is offered, although no role has a verifier")
	}
	roles.setWithVerifier(t, schema.CreateRole, "bob", "right")
	one, other, offered := New(roles.roles), New(roles.roles), 0
	for i := range 1000 {
		a, b := one.BeginSCRAM(strconv.Itoa(i)), other.BeginSCRAM(strconv.Itoa(i))
		if (a == nil) != (b == nil) || a != nil && string(a.verifier.salt) != string(b.verifier.salt) {
			t.Fatal("two nodes answer differently for one name")
		}
		if a != nil {
			offered++
		}
	}
	if offered < 400 || offered > 600 {
		t.Errorf("half of the roles have a verifier, but SCRAM is offered to %d of 1000 unknown names", offered)
	}
}

func TestVerifierNeedsANormalizedPassword(t *testing.T) {
	for password, want := range map[string]bool{"plain text": true, "pässwörd": true, "ﬁ": false, "soft\u00adhyphen": false} {
		if verifier, err := newVerifier(password); err != nil || (verifier != "") != want {
			t.Errorf("%q: got %q, %v", password, verifier, err)
		}
	}
}
