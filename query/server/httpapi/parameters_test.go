package httpapi

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
)

const formType = multipartType + "; boundary=B"

// formOf writes a multipart form from pairs of names and values. The name "file" makes a file.
func formOf(pairs ...string) (form string) {
	for i := 0; i < len(pairs); i += 2 {
		name := strings.Replace(pairs[i], "file", "file; filename=a.csv", 1)
		form += "--B\r\nContent-Disposition: form-data; name=" + name + "\r\n\r\n" + pairs[i+1] + "\r\n"
	}
	return form + "--B--\r\n"
}

func TestEveryRouteReadsEverySpelling(t *testing.T) {
	routes := append(AccessKeys{}.Routes(), TokenRoute(nil, nil))
	s := newServer(t, &fake{}, func(o *Options) { o.Changes, o.Undo = new(query.Engine), new(query.Engine) })
	for _, own := range s.routes() {
		routes = append(routes, Extra{Route: own.Route})
	}
	for _, x := range routes {
		route := routeProbe{t, s, &x.Route}
		for _, p := range x.accepted() {
			route.checkParameter(p)
		}
		if w := route.send("nonsense=1", ""); strings.Contains(w.Body.String(), "unknown parameter") == x.polled ||
			x.polled && strings.HasPrefix(x.Path, "/v1/") {
			t.Errorf("%s, an unknown parameter: %d %s", x.ID, w.Code, w.Body)
		}
		if w := route.send("dryRun", ""); x.Method != http.MethodGet && !strings.Contains(w.Body.String(), "dry") {
			t.Errorf("%s ignores a dry run", x.ID)
		}
	}
}

// routeProbe shows what the handler of a route would get.
type routeProbe struct {
	t      *testing.T
	server *Server
	*Route
}

func (route routeProbe) send(query, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(route.t.Context(), route.Method, "/?"+query, strings.NewReader(body))
	if strings.HasPrefix(body, "--B") {
		r.Header.Set("Content-Type", formType)
	}
	route.server.declared(route.Route, func(_ http.ResponseWriter, r *http.Request) { w.Body.WriteString(r.URL.RawQuery) })(w, r)
	return w
}

func (route routeProbe) checkParameter(p Parameter) {
	// want requires some values, or a refusal if there are none. N stands for each spelling of the name.
	want := func(query, body string, values ...string) {
		joined := func(by string) string { return strings.NewReplacer("-", by, "_", by).Replace(p.Name) }
		for _, name := range []string{joined("-"), joined("_"), strings.ToUpper(joined("")), "--" + p.Name} {
			w := route.send(strings.ReplaceAll(query, "N", name), strings.ReplaceAll(body, "N", name))
			if values == nil && w.Code != http.StatusBadRequest ||
				values != nil && w.Body.String() != (url.Values{p.Name: values}).Encode() {
				route.t.Errorf("%s, %s in %q and %q: got %s, want %q", route.ID, name, query, body, w.Body, values)
			}
		}
	}
	want("N=true", "", "true")
	want("N=%", "")
	if route.Body == nil && route.RawBody == nil {
		for _, body := range []string{"N=true", `{"N": true}`, `{"N": ["true"]}`, formOf("N", "true")} {
			want("", body, "true")
		}
	}
	switch twice := "N=true&N=false"; p.Kind {
	case KindRepeated:
		want(twice, "", "true", "false")
	case KindList:
		want(twice, "", "true,false")
	default:
		want(twice, "")
	}
	if p.Kind != KindSwitch {
		want("N=;", "", ";")
		return
	}
	want("N&N=1&N=yes&N=True&N=on", "", "true")
	want("N=0&N=no&N=off", "", "false")
}

func TestArgumentsThatCannotBeUsedAreRefused(t *testing.T) {
	s := newServer(t, &fake{}, func(*Options) {})
	repair := &Route{Method: http.MethodPost, Parameters: []Parameter{Switch("verify", ""), Switch("local", ""), Text("ttl", "")}}
	for _, c := range []struct {
		route             *Route
		query, body, want string
	}{
		{repair, "verify=", "", "expected true or false"},
		{repair, "local=maybe", "", "expected true or false"},
		{repair, "ttl=1h&ttl=2h", "", "given twice"},
		{repair, "ttl=1h", `{"ttl":"2h"}`, "given twice"},
		{repair, "verify", "{oops", "could not be read"},
		{repair, "", strings.Repeat("x", maxHeader+1), "could not be read"},
		{repair, "tll=1h", "", "expected one of verify, local, ttl"},
		{&queryRoute, "consistancy=ALL", "", "consistency"},
		{&undoRoute, "dry_run=", "", "expected true or false"},
	} {
		w := routeProbe{t, s, c.route}.send(c.query, c.body)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%q with the body %.20q: got %d %s, want %q", c.query, c.body, w.Code, w.Body, c.want)
		}
	}
}

func TestOtherNamesOfTheStatementAreToldOfCQL(t *testing.T) {
	s := newServer(t, &fake{}, func(*Options) {})
	for _, request := range [][2]string{
		{"/v1/query", `{"sql": "SELECT 1"}`}, {"/v1/query", `{"Query": "SELECT 1"}`}, {"/v1/batch", `{"statements": [{"sql": "a"}]}`},
	} {
		if w := do(s, "POST", request[0], request[1]); !strings.Contains(w.Body.String(), `goes into \"cql\"`) {
			t.Errorf("%s: got %s", request[1], w.Body)
		}
	}
}

func TestInsertJSONAcceptsAnObject(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.t (k bigint PRIMARY KEY, v text)"}`)
	run(t, s, `{"cql":"INSERT INTO ks.t JSON ?", "params": [ {"k": 9007199254740993, "v": "\"a\""} ]}`)
	const want = `[{"k":9007199254740993,"v":"\"a\""}]`
	if w := do(s, "POST", "/v1/query", `{"cql":"SELECT * FROM ks.t"}`); !strings.Contains(w.Body.String(), want) {
		t.Errorf("got %s, want the rows %s", w.Body, want)
	}
}

func TestMembersInTheURLAreUsedOrRefused(t *testing.T) {
	accepts := func(body reflect.Value, name, value string) bool {
		return setMembers(body.Interface(), url.Values{name: {value}}) == nil
	}
	for _, route := range []Route{queryRoute, batchRoute, undoRoute} {
		for _, p := range route.accepted()[len(route.Parameters):] {
			body, value := reflect.New(reflect.TypeOf(route.Body)), "1"
			if p.Kind == KindSwitch {
				value = "true"
			}
			if accepts(body, p.Name, value) && body.Elem().IsZero() {
				t.Errorf("%s ignores %s", route.ID, p.Name)
			}
			if accepts(body, p.Name, "2") {
				t.Errorf("%s accepts two values of %s", route.ID, p.Name)
			}
		}
	}
}

func TestUploadOfAForm(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	const other = "k\n2\n"
	for _, c := range [][2]string{
		{formOf("create", "yes", "file", "k\n1\n", "key", "k"), `"rows":1`},
		{formOf("file", other, "dry_run", "on"), `"rejected":[]`},
		{formOf("file", other, "file", other), "second file"},
		{formOf("file", other, "speed", "1"), "unknown parameter"},
		{formOf("format", "csv"), "no file"},
		{strings.TrimSuffix(formOf("file", other), "--B--\r\n"), "could not be read"},
	} {
		if w := do(s, "POST", "/v1/load/ks/t", c[0], "Content-Type", formType); !strings.Contains(w.Body.String(), c[1]) {
			t.Errorf("%q: got %s, want %s", c[0], w.Body, c[1])
		}
	}
	rows := run(t, s, `{"cql":"SELECT * FROM ks.t WHERE k IN (:firstKey, 2)", "params": {"firstKey": 1}}`)
	if len(rows) != 1 || s.spooled.Load() != 0 {
		t.Errorf("rows %s, with %d bytes still spooled", rows, s.spooled.Load())
	}
}

func TestUploadFoldsOnlyShortNames(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.t (k int PRIMARY KEY, ab int)"}`)
	for dashes, want := range map[int]int{4094: http.StatusOK, 4095: http.StatusBadRequest} { // formats.maxFoldedBytes
		if w := do(s, "POST", "/v1/load/ks/t?header=1", "k,a"+strings.Repeat("-", dashes)+"b\n1,2\n"); w.Code != want {
			t.Errorf("%d dashes: %d %.200s", dashes, w.Code, w.Body)
		}
	}
}
