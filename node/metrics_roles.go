package node

import (
	"net/http"

	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// metricsHandler serves /metrics. Every login may read the metrics, but the names of roles require SELECT on
// system_auth.roles, as in pg_roles. Other logins get the sum of all roles.
func (n *instance) metricsHandler() http.HandlerFunc {
	named := n.metrics.Handler()
	summed := n.metrics.RelabeledHandler("owner", func(labels map[string]string) string {
		if labels["class"] == sched.Maintenance.String() {
			return labels["owner"]
		}
		return sched.OtherRoles
	})
	return func(w http.ResponseWriter, r *http.Request) {
		role := httpapi.RoleOf(r)
		access := n.cluster.Catalog().Roles.Access(role)
		if role == "" || n.Config.Authorizer == "AllowAllAuthorizer" ||
			access != nil && access.May(schema.MaySelect, schema.TableResource("system_auth", "roles")) {
			named.ServeHTTP(w, r)
			return
		}
		summed.ServeHTTP(w, r)
	}
}
