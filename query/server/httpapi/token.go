package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
)

// maxTokenLife bounds how long a token counts.
const maxTokenLife = 30 * 24 * time.Hour

// Token stands for a name and a password.
type Token struct {
	Token   string    `json:"token" doc:"send it as Authorization: Bearer TOKEN"`
	Expires time.Time `json:"expires" doc:"sooner if the role's password changes, or by POST /v1/logout"`
}

// bearer gives a request's token.
func bearer(r *http.Request) (token string, ok bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// IssueAuditor is told of each request for a credential, before the client gets its answer. It never gets the secret.
type IssueAuditor func(client, role, credential string, expires time.Time, refused error)

// TokenRoute gives tokens to who logs in otherwise: one that made the next would never end.
func TokenRoute(issue func(role string, end time.Time) (string, error), audit IssueAuditor) Extra {
	route := Route{Method: http.MethodPost, Path: "/v1/token", ID: "token", Summary: "Create a bearer token for your role",
		Description: "If the nodes have internode_encryption: all, or certificates from nodedb cert, the token works on all of them; " +
			"otherwise only on this node, until it restarts.",
		Parameters: []Parameter{Text("for", "the lifetime (default 1h, at most 720h)")},
		Answer:     Token{}, refusesTokens: true}
	return Extra{Route: route, Everybody: true, Handler: func(w http.ResponseWriter, r *http.Request) {
		life, _ := time.ParseDuration(cmp.Or(r.URL.Query().Get("for"), "1h"))
		end := time.Now().Add(life).UTC().Truncate(time.Second)
		token, err := issue(identityOf(r), end)
		switch _, byToken := bearer(r); {
		case life < time.Second || life > maxTokenLife:
			err = wire.Errorf(wire.CodeInvalid, `the parameter "for" must be a duration from 1s to %v`, maxTokenLife)
		case byToken:
			err = wire.Errorf(wire.CodeUnauthorized, "a token cannot be used to get another token: "+
				"send the user name and password")
		}
		audit(r.RemoteAddr, identityOf(r), "TOKEN", end, err)
		if err != nil {
			Refuse(w, err)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		Reply(w, Token{token, end})
	}}
}

// Logout is the response to a request that has ended its token.
type Logout struct {
	Ended bool `json:"ended"`
}

// LogoutRoute ends the token that a request is sent with.
func LogoutRoute(end func(ctx context.Context, client, role, token string) error) Extra {
	route := Route{Method: http.MethodPost, Path: "/v1/logout", ID: "logout", Summary: "End the token of this request",
		Description: "All nodes then refuse the token. The role's other tokens stay valid.", Answer: Logout{}}
	return Extra{Route: route, Everybody: true, Handler: func(w http.ResponseWriter, r *http.Request) {
		token, byToken := bearer(r)
		if !byToken || loginOf(r) == nil {
			refuse(w, invalidf("there is no token to end: on a node that requires logins, send it as Authorization: Bearer TOKEN"))
			return
		}
		if err := end(r.Context(), r.RemoteAddr, identityOf(r), token); err != nil {
			Refuse(w, exec.ClientError(err))
			return
		}
		Reply(w, Logout{true})
	}}
}
