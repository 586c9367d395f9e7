package httpapi

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

func TestAcceptChoosesTheFormat(t *testing.T) {
	s := newServer(t, pages(t, 1, 0), nil)
	for want, headers := range map[string][]string{
		csvType: {"text/csv", "TEXT/CSV; charset=utf-8", "text/*", "text/csv, */*", "application/json;q=0.9, text/csv",
			"application/x-ndjson;q=0.1, text/csv;q=0.2", "text/*, */*;q=0.5"},
		jsonType: {"*/*", "text/csv, application/json", "text/csv;q=0.5, */*", "text/*, */*", "text/html, */*;q=0.8",
			"", "*/*, text/csv;q=0.5", "application/json, application/x-ndjson;q=0.1"},
		ndjsonType:  {"text/csv, application/jsonl", "application/json, application/x-ndjson", "*/*, application/x-ndjson"},
		problemType: {"text/csv;q=0", "text/*, text/csv;q=0"},
	} {
		for _, accept := range headers {
			w := do(s, "POST", "/v1/query", `{"cql":"S"}`, "Accept", accept)
			if got := w.Header().Get("Content-Type"); !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %s, want %s", accept, got, want)
			}
		}
	}
	problem(t, do(s, "POST", "/v1/batch", "{}", "Accept", csvType), 406, wire.CodeProtocol)
	problem(t, do(s, "POST", "/v1/query", "{}", "Accept", csvType, keyHeader, "k"), 406, wire.CodeProtocol)
	problem(t, do(s, "POST", "/v1/query", `{"cql":"?"}`, "Accept", csvType), 400, wire.CodeSyntax)

	r, w := httptest.NewRequest("POST", "/v1/query", nil), httptest.NewRecorder()
	r.Header.Set("Accept", csvType)
	r.ProtoMinor = 0
	s.Handler().ServeHTTP(w, r)
	problem(t, w, 406, wire.CodeProtocol)
}

func fetchCSV(t *testing.T, f *fake) ([]byte, error) {
	t.Helper()
	server := httptest.NewServer(newServer(t, f, nil).Handler())
	defer server.Close()
	r, err := http.NewRequest("POST", server.URL+"/v1/query", strings.NewReader(`{"cql":"S","page_size":10000}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept", csvType)
	response, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}

func TestCSVHasAllPagesOrIsVisiblyIncomplete(t *testing.T) {
	body, err := fetchCSV(t, pages(t, 25_000, 0))
	if lines := strings.Fields(string(body)); err != nil || len(lines) != 25_001 || lines[25_000] != "24999" {
		t.Errorf("%d lines and %v", len(lines), err)
	}
	altered := pages(t, 25_000, 0)
	page := altered.run["S"]
	altered.run["S"] = func(s *query.Session, p *query.Params) (*query.Result, error) {
		if p.PageState == nil {
			return page(s, p)
		}
		return result(t, []query.ColumnSpec{column(t, "added", "int"), column(t, "i", "int")}, []string{"1", "2"}), nil
	}
	for reason, f := range map[string]*fake{"too slow": pages(t, 25_000, 10_000), "columns changed": altered} {
		body, err := fetchCSV(t, f)
		_, invalid := csv.NewReader(bytes.NewReader(body)).ReadAll()
		if !errors.Is(err, io.ErrUnexpectedEOF) || invalid == nil || !bytes.Contains(body, []byte(reason)) {
			t.Errorf("%s: the transfer gave %v, and the parser %v", reason, err, invalid)
		}
	}
}
