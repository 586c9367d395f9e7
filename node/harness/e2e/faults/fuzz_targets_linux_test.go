package faults

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
)

// fuzzTarget makes all the bytes that one connection sends to a port.
type fuzzTarget struct {
	name, port string
	input      func(*mutator) []byte
	read       func(net.Conn) ([]byte, error)
	success    string // is in the answer if the request ran
}

func fuzzTargets(files map[string][]byte) []fuzzTarget {
	targets := []fuzzTarget{
		{"cql", "9042", cqlInput, readCQL, "RESULT"},
		{"postgres", "5432", postgresInput, readUntilClosed, "SELECT "},
		{"dialect", "5432", dialectInput, readUntilClosed, "SELECT "},
		{"parameters", "5432", parameterInput, readUntilClosed, "SELECT "},
		{"copy", "5432", copyInput, readUntilClosed, "COPY 2"},
		{"http", "8181", httpInput, readUntilClosed, "HTTP/1.1 200"},
	}
	for name, file := range map[string]func(*mutator) []byte{
		"csv":     func(m *mutator) []byte { return m.damage(files[oneOf(m, "csv", "tsv")]) },
		"json":    func(m *mutator) []byte { return m.damage(files["json"]) },
		"gzip":    func(m *mutator) []byte { return m.compressed(files[oneOf(m, "csv", "json")], packGzip) },
		"zstd":    func(m *mutator) []byte { return m.compressed(files[oneOf(m, "csv", "json")], packZstd) },
		"parquet": func(m *mutator) []byte { return m.damage(files["parquet"]) },
		"xlsx":    func(m *mutator) []byte { return m.workbook(files["xlsx"]) },
	} {
		upload := func(m *mutator) []byte {
			if m.IntN(20) == 0 {
				return httpRequest("POST", fmt.Sprintf("/v1/load/fuzz/created%d?create=true", m.IntN(20)), file(m))
			}
			return httpRequest("POST", "/v1/load/fuzz/uploads", file(m))
		}
		targets = append(targets, fuzzTarget{"upload " + name, "8181", upload, readUntilClosed, "HTTP/1.1 200"})
	}
	return targets
}

func cqlFrame(dst []byte, stream int16, r wire.Request) []byte {
	start := len(dst)
	return wire.EndFrame(r.AppendBody(wire.BeginFrame(dst, wire.Header{Version: wire.V4, Stream: stream, Op: r.Opcode()}), wire.V4), start)
}

func cqlInput(m *mutator) []byte {
	text := m.statement()
	params := wire.Params{Consistency: 1, Serial: wire.NoSerial, Values: m.values(min(strings.Count(text, "?"), 100)), PageSize: oneOf[int32](m, 0, 2, 5000)}
	if m.IntN(20) == 0 {
		params.PageState = m.values(1)[0]
	}
	batch := &wire.Batch{Params: wire.Params{Consistency: 1, Serial: wire.NoSerial}, Statements: []wire.BatchStatement{{CQL: text, Values: params.Values}}}
	query := &wire.Query{CQL: text, Params: params}
	request := cqlFrame(nil, 3, oneOf[wire.Request](m, query, query, query, &wire.Prepare{CQL: text}, batch))
	options := map[string]string{"CQL_VERSION": "3.0.0"}
	if m.IntN(20) == 0 { // the body is then read as compressed
		options["COMPRESSION"] = oneOf(m, "lz4", "snappy")
		request[1] |= 1
	}
	return append(cqlFrame(nil, 1, &wire.Startup{Options: options}), m.sometimesDamage(request)...)
}

func httpInput(m *mutator) []byte {
	text := m.statement()
	params := []any{}
	for range min(strings.Count(text, "?"), 100) {
		params = append(params, oneOf[any](m, 1, "a", nil, []any{1, []any{}}, map[string]any{"a": 1e300}, json.RawMessage("1e2000000000")))
	}
	statement := map[string]any{"cql": text, "params": params}
	path, request := "/v1/query", statement
	switch m.IntN(10) {
	case 0:
		path, request = "/v1/batch", map[string]any{"statements": []any{statement, statement}}
	case 1:
		route := oneOf(m, "/v1/endpoints/fuzz/t?key=", "/v1/node/tables?table=", "/v1/node?keyspace=", "/v1/schema/", "/console/")
		return m.sometimesDamage(httpRequest("GET", route+url.PathEscape(oneOf(m, extremeLiterals...)), nil))
	}
	body, _ := json.Marshal(request)
	return httpRequest("POST", path, m.sometimesDamage(body))
}

func httpRequest(method, path string, body []byte) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", method, path, len(body), body)
	return b.Bytes()
}
