package httpapi

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

func TestADeclarationChecksRequestsAndDescribesThem(t *testing.T) {
	for _, c := range []struct {
		parameter         Parameter
		described         string
		accepted, refused string // queries
	}{
		{Text("p", "").Integers(1, 10), `"maximum":10,"minimum":1,"type":"integer"`, "& p= p=1 P=10", "p=0 p=11 p=1.5 p=1e0 p=x"},
		{Text("p", "").Numbers(0, 2), `"maximum":2,"minimum":0,"type":"number"`, "p=0.5 p=2", "p=2.1 p=-1 p=NaN"},
		{List("p", "").Integers(0, NoMaximum), `"type":"integer"},"type":"array"`, "p=0,9999999999 p=1&p=2", "p=1,x p=1&p=-1"},
		{Repeated("p", "").OneOf("a", "b"), `"enum":["a","b"]`, "p=a&p=b", "p=a&p=c p=a,b"},
		{Text("p", "").Required(), `"name":"p","required":true`, "p=a p=", "& q=a"},
	} {
		route := Route{
			Method: http.MethodGet, Path: "/v1/thing/{id}", ID: "thing", Answer: Health{},
			Parameters: []Parameter{c.parameter}, PathParameters: []Parameter{Text("id", "").OneOf("this")},
		}
		s := newServer(t, &fake{}, func(o *Options) {
			o.Extra = []Extra{{Route: route, Handler: func(w http.ResponseWriter, _ *http.Request) { Reply(w, Health{}) }}}
		})
		want := func(status int, id, queries string) {
			for query := range strings.FieldsSeq(queries) {
				if w := do(s, "GET", "/v1/thing/"+id+"?"+query, ""); w.Code != status {
					t.Errorf("%s, %s?%s: %d %s, want %d", c.described, id, query, w.Code, w.Body, status)
				}
			}
		}
		want(http.StatusOK, "this", c.accepted)
		want(http.StatusBadRequest, "this", c.refused)
		want(http.StatusBadRequest, "other", c.accepted)
		text, err := json.Marshal(s.openAPI().Paths[route.Path].Get.Parameters)
		if err != nil || !strings.Contains(string(text), c.described) {
			t.Errorf("the document has %s, want %s: %v", text, c.described, err)
		}
	}
}
