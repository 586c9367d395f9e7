package httpapi

import (
	"net/http"
	"time"

	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/wire"
)

// AccessKey is a role's credential for clients of AWS's APIs.
type AccessKey struct {
	ID     string `json:"access_key_id"`
	Secret string `json:"secret_access_key"`
	Scope  string `json:"scope" doc:"where the key is valid: cluster, node (only on this node), or any (this node accepts any key)"`
}

// AccessKeyRoute gives a role its access key. A token doesn't suffice, because the key would outlive it.
func AccessKeyRoute(issue func(role string) (key auth.AccessKey, shared bool, err error), audit IssueAuditor) Extra {
	route := Route{Method: http.MethodPost, Path: "/v1/access-key", ID: "accessKey",
		Summary: "Get your role's access key for AWS clients",
		Description: "The key has the role's permissions, and is valid until the role's password changes. If the nodes have " +
			"certificates from nodedb cert, it works on all of them; otherwise only on this node.",
		Answer: AccessKey{}, Errors: []int{403}}
	return Extra{Route: route, Everybody: true, Handler: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if loginOf(r) == nil {
			Reply(w, AccessKey{ID: "nodedb", Secret: "nodedb", Scope: "any"})
			return
		}
		key, shared, err := issue(identityOf(r))
		if _, byToken := bearer(r); byToken {
			err = wire.Errorf(wire.CodeUnauthorized, "a token cannot be used to get an access key: "+
				"send the user name and password")
		}
		audit(r.RemoteAddr, identityOf(r), "ACCESS KEY", time.Time{}, err)
		switch {
		case err != nil:
			Refuse(w, err)
		case shared:
			Reply(w, AccessKey{ID: key.ID, Secret: key.Secret, Scope: "cluster"})
		default:
			Reply(w, AccessKey{ID: key.ID, Secret: key.Secret, Scope: "node"})
		}
	}}
}
