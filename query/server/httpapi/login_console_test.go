package httpapi

import (
	"context"
	"net/http"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

func TestOnlyTheConsoleIsSparedTheBasicChallenge(t *testing.T) {
	const (
		browser, curl         = "Mozilla/5.0 (X11; Linux x86_64)", "curl/8.0"
		askPassword, askToken = `Basic realm="nodedb", charset="UTF-8"`, `Bearer realm="nodedb"`
	)
	refused := wire.Errorf(wire.CodeCredentials, "refused")
	s := newServer(t, pages(t, 1, 0), func(o *Options) {
		o.Console = func(http.ResponseWriter, *http.Request) {}
		o.Authenticate = func(context.Context, string, string, string) (*query.Login, error) { return nil, refused }
		o.Bearer = func(_, token string) (*query.Login, error) {
			if token != "good" {
				return nil, refused
			}
			return &query.Login{Role: "Zoë K"}, nil
		}
	})
	for _, c := range []struct {
		method, path, agent, console, login string
		status                              int
		challenge, role                     string
	}{
		{"GET", "/", browser, "", "", 200, "", ""},
		{"GET", "/console/main.js", browser, "", "", 200, "", ""},
		{"GET", "/console/../v1/schema", browser, "", "", 307, "", ""},
		{"GET", "/console/%2e%2e/v1/schema", browser, "", "", 404, "", ""},
		{"POST", "/", browser, "", "", 401, askPassword, ""},
		{"GET", "/v1/schema", browser, "", "", 401, askPassword, ""},
		{"GET", "/", curl, "", "", 401, askPassword, ""},
		{"GET", "/console/main.js", curl, "", "", 401, askPassword, ""},
		{"GET", "/v1/schema", curl, "", "Bearer bad", 401, askPassword, ""},
		{"GET", "/v1/schema", curl, "", "Bearer good", 200, "", ""},
		{"HEAD", "/", browser, "1", "", 401, askToken, ""},
		{"GET", "/v1/schema", browser, "1", "", 401, askToken, ""},
		{"GET", "/v1/schema", browser, "1", "Basic YTpi", 401, askToken, ""},
		{"GET", "/v1/schema", browser, "1", "Bearer bad", 401, askToken, ""},
		{"HEAD", "/", browser, "1", "Bearer good", 200, "", "Zo%C3%AB%20K"},
	} {
		w := do(s, c.method, c.path, "", "User-Agent", c.agent, consoleHeader, c.console, "Authorization", c.login)
		if h := w.Header(); w.Code != c.status || h.Get("WWW-Authenticate") != c.challenge || h.Get(roleHeader) != c.role {
			t.Errorf("%+v: got %d %v", c, w.Code, h)
		}
	}
}
