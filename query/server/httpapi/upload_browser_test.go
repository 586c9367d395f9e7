package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestUploadReadsAllOfABrowsersFile(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.t (k int PRIMARY KEY, v text)"}`)
	file := "k,v\n" + strings.Repeat("1,"+strings.Repeat("x", 1000)+"\n", 16<<10)
	for path, status := range map[string]int{"t?dry-run=true": 200, "missing": 400} {
		for _, browser := range []bool{false, true} {
			body := strings.NewReader(file)
			r, w := httptest.NewRequest("POST", "/v1/load/ks/"+path, body), httptest.NewRecorder()
			if browser {
				r.Header.Set("Origin", "http://"+r.Host)
			}
			s.Handler().ServeHTTP(w, r)
			if w.Code != status || (body.Len() == 0) != browser {
				t.Errorf("%s, browser %v: status %d with %d bytes unread: %s", path, browser, w.Code, body.Len(), w.Body)
			}
		}
	}
}

func TestUploadOfAFormFieldWithoutAFileName(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql":"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql":"CREATE TABLE ks.t (k int PRIMARY KEY, v text)"}`)
	for file, want := range map[string]string{"k,v\n1," + strings.Repeat("x", maxHeader): `"rows":1`, "": "no file"} {
		form := "--B\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\n" + file + "\r\n--B--\r\n"
		if w := do(s, "POST", "/v1/load/ks/t", form, "Content-Type", formType); !strings.Contains(w.Body.String(), want) {
			t.Errorf("got %s, want %s", w.Body, want)
		}
	}
}
