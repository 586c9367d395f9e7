package httpapi

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
)

const appOrigin = "https://app.example.com"

func TestOnlyListedOriginsMayCall(t *testing.T) {
	const password, token = "Basic YTpi", "Bearer t"
	login := &query.Login{Role: "a"}
	for _, origins := range [][]string{nil, {appOrigin}} {
		s := newServer(t, pages(t, 1, 0), func(o *Options) {
			o.Origins = origins
			o.Authenticate = func(context.Context, string, string, string) (*query.Login, error) { return login, nil }
			o.Bearer = func(string, string) (*query.Login, error) { return login, nil }
		})
		for _, c := range []struct {
			method, path, login, kind string
			listed, other             int
		}{
			{"POST", "/v1/query", password, jsonType, 200, 403},
			{"POST", "/v1/query", token, "", 200, 403},
			{"POST", "/v1/query", password, "", 403, 403}, // the browser may have added the password
			{"POST", "/v1/load/ks/t", password, formType, 403, 403},
			{"POST", "/v1/query", "", jsonType, 401, 401},
			{"GET", "/v1/schema", password, "", 200, 200},
			{"GET", "/missing", token, "", 404, 404},
		} {
			body := map[string]string{"POST": `{"cql":"S"}`}[c.method]
			for _, origin := range []string{appOrigin, appOrigin + ":8443", appOrigin + ".test", "null"} {
				w := do(s, c.method, c.path, body, "Origin", origin, "Sec-Fetch-Site", "cross-site",
					"Authorization", c.login, "Content-Type", c.kind)
				status, reader, h := c.other, "", w.Header()
				if slices.Contains(origins, origin) {
					status, reader = c.listed, origin
				}
				if w.Code != status || h.Get("Access-Control-Allow-Origin") != reader ||
					(h.Get("Vary") == "Origin") != (origins != nil) || h.Get("Access-Control-Allow-Credentials") != "" {
					t.Errorf("%+v from %s with %q: %d %v", c, origin, origins, w.Code, h)
				}
			}
		}
		for _, origin := range []string{appOrigin, "null"} {
			w := do(s, "OPTIONS", "/v1/query", "", "Origin", origin, "Access-Control-Request-Method", "POST",
				"Access-Control-Request-Headers", "authorization")
			listed := slices.Contains(origins, origin)
			if (w.Code == 204) != listed || (w.Header().Get("Access-Control-Allow-Headers") == "authorization") != listed {
				t.Errorf("preflight from %s with %q: %d %v", origin, origins, w.Code, w.Header())
			}
		}
	}
}

func TestAPageCanReadThatTheNodeIsStarting(t *testing.T) {
	r, w := httptest.NewRequest("POST", "/v1/query", nil), httptest.NewRecorder()
	r.Header.Set("Origin", appOrigin)
	Starting([]string{appOrigin}).ServeHTTP(w, r)
	if h := w.Header(); w.Code != 503 || h.Get("Access-Control-Allow-Origin") != appOrigin ||
		!strings.Contains(h.Get("Access-Control-Expose-Headers"), "Retry-After") {
		t.Errorf("%d %v", w.Code, h)
	}
}
