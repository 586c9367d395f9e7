package httpapi

import (
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestLargeResponsesAreCompressedOnRequest(t *testing.T) {
	s := realServer(t)
	run(t, s, `{"cql": "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"}`)
	run(t, s, `{"cql": "CREATE TABLE ks.t (k int PRIMARY KEY, v text)"}`)
	for k := range 300 {
		run(t, s, fmt.Sprintf(`{"cql": "INSERT INTO ks.t (k, v) VALUES (%d, '%s')"}`, k, strings.Repeat("tea ", k)))
	}
	for _, accept := range []string{jsonType, ndjsonType, csvType} {
		for body, large := range map[string]bool{
			`{"cql": "SELECT * FROM ks.t"}`: true, `{"cql": "SELECT * FROM ks.t WHERE k = 9"}`: false,
		} {
			plain := do(s, "POST", "/v1/query", body, "Accept", accept)
			asked := do(s, "POST", "/v1/query", body, "Accept", accept, "Accept-Encoding", "gzip, zstd")
			if plain.Header().Get("Content-Encoding") != "" || (asked.Header().Get("Content-Encoding") == "gzip") != large {
				t.Fatalf("%s as %s: %v, and on request %v", body, accept, plain.Header(), asked.Header())
			}
			var reader io.Reader = asked.Body
			if large {
				var err error
				if reader, err = gzip.NewReader(reader); err != nil {
					t.Fatal(err)
				}
			}
			if got, err := io.ReadAll(reader); err != nil || string(got) != plain.Body.String() {
				t.Errorf("%s as %s: %d bytes in place of %d, %v", body, accept, len(got), plain.Body.Len(), err)
			}
		}
	}
}
