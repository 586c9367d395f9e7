package httpapi

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// AccessKey is a role's credential for clients of AWS's APIs.
type AccessKey struct {
	ID     string `json:"access_key_id"`
	Secret string `json:"secret_access_key"`
	Scope  string `json:"scope" doc:"where the key is valid: cluster, node (only on this node), or any (this node accepts any key)"`
}

// AccessKeyList has a role's access keys without their secrets, oldest first.
type AccessKeyList struct {
	Keys []ListedAccessKey `json:"keys" nullable:"false"`
}

// ListedAccessKey is an entry of an AccessKeyList.
type ListedAccessKey struct {
	ID      string    `json:"access_key_id"`
	Created time.Time `json:"created,omitzero" doc:"absent for the key that came with the password"`
}

// AccessKeys answers the routes of access keys. Keys are added and revoked by ALTER ROLE, whose permissions apply.
type AccessKeys struct {
	Checker *auth.Checker
	Engine  Engine
	Stamp   func() int64 // the cluster's clock, in microseconds
	Audit   IssueAuditor
}

// Routes returns the routes.
func (a AccessKeys) Routes() []Extra {
	return []Extra{{
		Route: Route{Method: http.MethodPost, Path: "/v1/access-key", ID: "accessKey",
			Summary: "Get your role's newest access key for AWS clients",
			Description: "The key has the role's permissions, and is valid until it is revoked or the role's password changes. If " +
				"the nodes have certificates from nodedb cert, it works on all of them; otherwise only on this node.",
			Parameters: []Parameter{Switch("new", "create a further key")},
			Answer:     AccessKey{}, refusesTokens: true},
		Everybody: true, Handler: a.issue,
	}, {
		Route: Route{Method: http.MethodGet, Path: "/v1/access-keys", ID: "accessKeys", Summary: "List your role's access keys",
			Answer: AccessKeyList{}},
		Everybody: true, Handler: func(w http.ResponseWriter, r *http.Request) { a.list(w, identityOf(r)) },
	}, {
		Route: Route{Method: http.MethodDelete, Path: "/v1/access-keys/{id}", ID: "revokeAccessKey", Summary: "Revoke an access key",
			Description: "The key is one of your role, or of a role that you may alter. The response lists that role's other keys.",
			Answer:      AccessKeyList{}},
		Everybody: true, Handler: a.revoke,
	}}
}

var errNoLogins = wire.Errorf(wire.CodeInvalid, "this node requires no login, so it accepts any access key")

func (a AccessKeys) issue(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if loginOf(r) == nil {
		Reply(w, AccessKey{ID: "nodedb", Secret: "nodedb", Scope: "any"})
		return
	}
	key, err := a.keyFor(r)
	if a.Audit(r.RemoteAddr, identityOf(r), "ACCESS KEY", time.Time{}, err); err != nil {
		Refuse(w, err)
		return
	}
	Reply(w, key)
}

// keyFor refuses a token, because the key would outlive it.
func (a AccessKeys) keyFor(r *http.Request) (key AccessKey, _ error) {
	if _, byToken := bearer(r); byToken {
		return key, wire.Errorf(wire.CodeUnauthorized, "a token cannot be used to get an access key: send the user name and password")
	}
	isNew, number := IsOn(r, "new"), a.Stamp()
	if isNew {
		if err := a.alter(r, identityOf(r), schema.OptionAddKeys, number); err != nil {
			return key, err
		}
	}
	keys, shared, err := a.Checker.AccessKeys(identityOf(r))
	keys = slices.DeleteFunc(keys, func(k auth.AccessKey) bool { return isNew && k.Number != number })
	switch {
	case err != nil:
		return key, err
	case len(keys) == 0:
		return key, wire.Errorf(wire.CodeInvalid, "the role's access keys were revoked; create one with nodedb access-key --new")
	}
	if key = (AccessKey{ID: keys[len(keys)-1].ID, Secret: keys[len(keys)-1].Secret, Scope: "node"}); shared {
		key.Scope = "cluster"
	}
	return key, nil
}

func (a AccessKeys) alter(r *http.Request, role, option string, key int64) error {
	options := build.MapOption("options", cql.Pair{Key: option, Value: strconv.FormatInt(key, 10)})
	st := &cql.AlterRole{Role: cql.Ident{Name: role}, Options: cql.RoleOptions{Custom: &options}}
	_, err := a.Engine.RunBuilt(r.Context(), session(r, ""), st, &query.Params{Timestamp: query.NoTimestamp})
	return err
}

func (a AccessKeys) list(w http.ResponseWriter, role string) {
	keys, _, err := a.Checker.AccessKeys(role)
	if role == "" {
		err = errNoLogins
	}
	if err != nil {
		Refuse(w, err)
		return
	}
	list := AccessKeyList{Keys: make([]ListedAccessKey, len(keys))}
	for i, key := range keys {
		if list.Keys[i].ID = key.ID; key.Number != schema.FirstAccessKey {
			list.Keys[i].Created = time.UnixMicro(key.Number).UTC().Truncate(time.Second)
		}
	}
	Reply(w, list)
}

func (a AccessKeys) revoke(w http.ResponseWriter, r *http.Request) {
	key, role := a.Checker.FindKey(r.PathValue("id"))
	var err error
	switch {
	case loginOf(r) == nil:
		err = errNoLogins
	case role == nil:
		err = wire.Errorf(wire.CodeInvalid, "this node knows no access key %.80q: it was revoked, or another node has issued it",
			r.PathValue("id"))
	default:
		err = a.alter(r, role.Name, schema.OptionRevokeKeys, key.Number)
	}
	if err != nil {
		Refuse(w, err)
		return
	}
	a.list(w, role.Name)
}
