package httpapi

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// afterFlush calls a function whenever a page of a stream has been sent.
type afterFlush struct {
	*httptest.ResponseRecorder
	call func()
}

func (w afterFlush) Flush() { w.call() }

func TestStreamEndsWithItsLogin(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.t (k int PRIMARY KEY)"}`)
	for k := range 3 {
		run(t, s, fmt.Sprintf(`{"cql":"INSERT INTO ks.t (k) VALUES (%d)"}`, k))
	}
	var roles *schema.Roles
	createAnn := func() {
		create := &schema.Change{Op: schema.CreateRole, Name: "ann", Role: schema.RoleDef{Login: new(true)}}
		catalog, _, err := schema.Empty().Apply(create, 1)
		if err != nil {
			t.Fatal(err)
		}
		roles = catalog.Roles
	}
	createAnn()
	checker := auth.New(func() *schema.Roles { return roles })
	s.opts.StreamPage = 1
	s.opts.Authenticate = func(_ context.Context, _, user, _ string) (*query.Login, error) {
		return checker.Certified(user), nil
	}
	r := httptest.NewRequest("POST", "/v1/query", strings.NewReader(`{"cql":"SELECT k FROM ks.t"}`))
	r.SetBasicAuth("ann", "")
	r.Header.Set("Accept", ndjsonType)
	w := afterFlush{httptest.NewRecorder(), createAnn}
	s.Handler().ServeHTTP(w, r)
	lines := strings.Split(strings.TrimSpace(w.Body.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[1], "created again") {
		t.Errorf("want one row and an error, got %s", w.Body)
	}
}
