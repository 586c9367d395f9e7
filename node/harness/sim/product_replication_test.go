package sim

import (
	"maps"
	"strings"
)

func hasAutomaticReplication(keyspace string) bool {
	return keyspace == appSchema || keyspace == appDatabase || strings.HasPrefix(keyspace, "nodedb_")
}

// followRing gives the automatic keyspaces of the model the replication for its ring.
func (r *productRun) followRing() {
	if r.app != nil {
		r.app.replication = r.ring.Automatic(r.app.replication)
	}
}

// checkAutomatic checks the factors of the automatic keyspaces once all moves have ended. Their datacenters are taken
// from the database: if a datacenter's last node leaves while another joins, the order decides whether it is kept.
func (r *productRun) checkAutomatic() {
	for name, got := range r.replications(r.usable()[0]) {
		if !hasAutomaticReplication(name) {
			continue
		}
		if want := r.ring.Automatic(got); !maps.Equal(got, want) {
			r.failf("wrong schema", "keyspace %s has %s, want %s", name, got.CQL(), want.CQL())
		}
		if name == appSchema && r.app != nil {
			r.app.replication = got
		}
	}
	r.adoptKeyspaces()
}

// raiseReplication runs nodedb replication --apply, which has to leave the stated factors of the model's keyspaces.
func (r *productRun) raiseReplication() {
	r.admin(r.usable()[0], "GET /v1/replication")
	r.admin(r.usable()[0], "POST /v1/replication/apply")
}
