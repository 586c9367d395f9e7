package httpapi

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/upload"
)

func TestUpload(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.\"T\" (k int PRIMARY KEY, day date, v double)"}`)
	post := func(path, body string, code int, says string) (a upload.Upload) {
		t.Helper()
		w := do(s, "POST", "/v1/load/ks/"+path, body)
		if w.Code != code || !strings.Contains(w.Body.String(), says) {
			t.Errorf("%s: %d, want %d and %q: %s", path, w.Code, code, says, w.Body)
		}
		_ = json.Unmarshal(w.Body.Bytes(), &a)
		return a
	}
	german := "K;Tag;V\n1;31.12.2013;1.250,5\n2;x;1\n3;01.01.2014;2,5\n"
	post("T", german, 400, `no column \"Tag\"`)
	a := post("T?columns=k,day,v&delimiter=;", german[len("K;Tag;V\n"):], 200, `"reason"`)
	if a.Rows != 2 || a.Rejects != 1 || len(a.Rejected) != 1 || a.Rejected[0].Raw != "2;x;1" || a.Rejected[0].Column != "day" || a.Rejected[0].Line != 2 {
		t.Errorf("%+v", a)
	}
	if rows := run(t, s, `{"cql":"SELECT day, v FROM ks.\"T\" WHERE k = 1"}`); len(rows) != 1 || string(rows[0]["v"]) != "1250.5" || string(rows[0]["day"]) != `"2013-12-31"` {
		t.Errorf("%s", rows)
	}
	post("T", "k,day\n4,01/02/2013\n", 400, "--dates")
	post("T?dates=dmy", "k,day\n4,01/02/2013\n", 200, `"rows":1`)
	post("T?speed=1", "k\n5\n", 400, "speed")
	post("none", "k\n5\n", 400, "the table does not exist")
	post("made?create=true&key=id&dry-run=1", `[{"id": 1, "tags": ["a"]}]`, 200, "CREATE TABLE")
	post("made?create=true&key=id", `[{"id": 1, "tags": ["a"]}]`, 200, `"rows":1`)
	if rows := run(t, s, `{"cql":"SELECT * FROM ks.made"}`); len(rows) != 1 || string(rows[0]["tags"]) != `["a"]` {
		t.Errorf("%s", rows)
	}
}

func TestUploadObeysItsMediaType(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.t (k text PRIMARY KEY, v text)"}`)
	for _, c := range []struct{ parameters, contentType, file, want string }{
		{"", "text/csv; charset=windows-1250", "k,v\na,\xe8aj\n", "čaj"},
		{"&encoding=windows-1252", "text/csv; charset=windows-1250", "k,v\na,\xe8aj\n", "èaj"},
		{"", "text/csv; charset=windows-1252", "k,v\na,m\xb3h\n", "m³h"},
		{"", "text/csv; charset=ISO-8859-1", "k,v\na,Zo\xeb\n", "Zoë"},
		{"", "text/plain; charset=ISO-8859-1", "\uFEFFk,v\na,Zoë\n", "Zoë"},
		{"", "text/plain; charset=UTF-8", "k,v\na,Zo\xeb\n", "line 2 is not valid UTF-8"},
		{"", "text/csv; charset=klingon", "k,v\na,b\n", "unknown encoding"},
		{"", "text/csv; header=absent", "k,v\n", `"'k'","'v'"`},
		{"&columns=k,v", "text/csv; header=present", "x,y\na,b\n", `"rows":[["'a'"`},
	} {
		form := "--B\r\nContent-Disposition: form-data; name=\"file\"\r\nContent-Type: " + c.contentType + "\r\n\r\n" +
			c.file + "\r\n--B--\r\n"
		for contentType, body := range map[string]string{c.contentType: c.file, formType: form} {
			w := do(s, "POST", "/v1/load/ks/t?dry-run=true"+c.parameters, body, "Content-Type", contentType)
			if !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("%s in %s: got %s, want %s", c.contentType, contentType, w.Body, c.want)
			}
		}
	}
}
