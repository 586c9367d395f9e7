package security

import (
	"crypto/rand"
	"fmt"

	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// keyNodeSecret is where the store's system key space holds the node's own secret.
const keyNodeSecret = "security/node_secret"

// LoadNodeSecret reads the secret that access keys are derived from where the cluster has none, or creates it. It is
// stored so that keys outlive a restart. It must be called before clients are served.
func (g *Guard) LoadNodeSecret(store storeapi.System) error {
	if !g.RequiresLogin() {
		return nil
	}
	secret, err := store.GetSystem(keyNodeSecret)
	if err == nil && secret == nil {
		secret = []byte(rand.Text())
		err = store.PutSystem(storeapi.Pair{Key: keyNodeSecret, Value: secret})
	}
	if err != nil {
		return fmt.Errorf("load the node's secret for access keys: %w", err)
	}
	g.Passwords.NodeSecret = secret
	return nil
}

// Signatures returns the verifier of signed requests to one of AWS's APIs: "s3" or "dynamodb". Refused requests are
// recorded in the audit log.
func (g *Guard) Signatures(service string) *sigv4.Verifier {
	v := &sigv4.Verifier{Service: service, Now: g.Now}
	if g.RequiresLogin() {
		v.Keys, v.Doubt = g.Passwords.SecretOfKey, g.Passwords.Doubt
	}
	if g.Audit != nil {
		v.Refused = g.Audit.LoggedIn
	}
	return v
}
