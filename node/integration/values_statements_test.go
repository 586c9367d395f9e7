package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/shell"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// cqlRoutes name no database.
var cqlRoutes = []route{
	{"shell_literal", func(t *trial) {
		switch t.in { // A constant has the value that PostgreSQL gives it.
		case inSchema:
			t.becomes = map[string]string{"-0": "0"}
		case inDatabase:
			t.becomes = map[string]string{"-0": "0", "'01:02:03.123456789'": "'01:02:03.123457000'"}
		}
		t.writeEach(t.samples, func(table string, s *sample) error {
			_, err := t.shell("csv", insert(table, s, string(s.of.AppendLiteral(nil, s.value))))
			return err
		})
	}},
	{"shell_csv", func(t *trial) {
		for s, text := range t.shellFields("SELECT * FROM " + t.source()) {
			reading := formats.Reading{Type: s.of, Spelling: formats.Spelling{Decimal: '.'}}
			value, err := reading.Parse(text, true)
			t.expect(s, value, err)
		}
	}},
	{"shell_json", func(t *trial) {
		out, err := t.shell("json", "SELECT * FROM "+t.source())
		must(t.T, err)
		var rows []object
		must(t.T, json.Unmarshal([]byte(out), &rows))
		for s, member := range t.members(rows) {
			if s.of.Kind == types.List && s.of.Elems[0].IsJSONText() { // as below
				value, err := s.of.WithElement(types.VarcharType).FromJSON(member)
				t.expect(s, value, err)
				continue
			}
			if s.of.Kind == types.JSON || s.of.IsJSONText() { // the CQL protocol has it as text
				member, err = types.VarcharType.FromJSON(member)
				must(t.T, err)
			}
			t.expectJSON(s, member)
		}
	}},
	{"http_read", func(t *trial) {
		rows, err := t.post("", "SELECT * FROM "+t.source())
		must(t.T, err)
		for s, member := range t.members(rows) {
			t.expectJSON(s, member)
		}
	}},
	{"http_parameter", func(t *trial) {
		t.writeEach(inJSON(t.samples), func(table string, s *sample) error {
			_, err := t.post("", insert(table, s, "?"), s.of.AppendClientJSON(nil, s.value))
			return err
		})
	}},
}

// enteredRoutes enter the database, where values have PostgreSQL's text.
var enteredRoutes = []route{
	{"entered_shell_literal", func(t *trial) {
		t.writeEach(t.inPostgres(), func(table string, s *sample) error {
			_, err := t.shell("csv", "\\c db\n"+insert(bare(table), s, types.QuoteString(*s.postgres)))
			return err
		})
	}},
	{"entered_shell_csv", func(t *trial) {
		fields := t.shellFields("\\c db\nSELECT * FROM source")
		for _, s := range t.inPostgres() {
			t.expectText(s, []byte(fields[s]))
		}
	}},
	{"entered_shell_copy", func(t *trial) { t.copyInShell("\\c db\n", bare, t.inPostgres()) }},
	{"entered_unload_csv", func(t *trial) { t.throughQuery(formats.CSV) }},
	{"entered_unload_ndjson", func(t *trial) { t.throughQuery(formats.NDJSON) }},
	{"entered_unload_parquet", func(t *trial) { t.throughQuery(formats.Parquet) }},
	{"entered_http", func(t *trial) {
		t.writeEach(inJSON(t.samples), func(table string, s *sample) error {
			rows, err := t.post("db", selection("source", s))
			if err = t.orWarning(err); err == nil {
				_, err = t.post("db", insert(bare(table), s, "$1"), rows[0][s.name])
			}
			return err
		})
	}},
}

func postgresRoutes() []route {
	all := []route{
		{"postgres_read", func(t *trial) {
			for _, s := range t.inPostgres() {
				r := t.postgres.ExecParams(t.Context(), selection("source", s), nil, nil, nil, nil).Read()
				if t.accepts(s, r.Err) {
					t.expectText(s, r.Rows[0][0])
				}
			}
		}},
		{"postgres_literal", func(t *trial) {
			t.writeEach(t.inPostgres(), func(table string, s *sample) error {
				return t.postgres.Exec(t.Context(), insert(bare(table), s, types.QuoteString(*s.postgres))).Close()
			})
		}},
		{"postgres_list_literal", func(t *trial) { // CQL's text of a list, with timestamps as dates
			lists := without(t.samples, func(s *sample) bool { return s.of.Kind != types.List })
			t.writeEach(lists, func(table string, s *sample) error {
				text := string(s.of.AppendText(nil, s.value))
				if s.of.HasMicros() {
					text = string(formats.AppendField(nil, formats.FileType(s.of, ""), s.value))
				}
				return t.postgres.Exec(t.Context(), insert(bare(table), s, types.QuoteString(text))).Close()
			})
		}},
		{"postgres_text", func(t *trial) { t.throughParameters(0) }},
		{"postgres_binary", func(t *trial) { t.throughParameters(1) }},
	}
	for _, format := range []string{"text", "csv", "binary"} {
		all = append(all, route{"copy_" + format, func(t *trial) { t.throughCopy(format) }})
	}
	return all
}

// throughParameters reads each value in one of the two formats of PostgreSQL's protocol, and binds what it has read.
func (t *trial) throughParameters(format int16) {
	t.writeEach(t.samples, func(table string, s *sample) error {
		r := t.postgres.ExecParams(t.Context(), selection("source", s), nil, nil, nil, []int16{format}).Read()
		if err := t.orWarning(r.Err); err != nil {
			return err
		}
		statement := insert(bare(table), s, "$1")
		return t.postgres.ExecParams(t.Context(), statement, r.Rows[0], nil, []int16{format}, nil).Read().Err
	})
}

func (t *trial) throughCopy(format string) {
	t.writeEach(t.samples, func(table string, s *sample) error {
		var data bytes.Buffer
		_, err := t.postgres.CopyTo(t.Context(), &data,
			fmt.Sprintf("COPY (SELECT id, %s FROM source WHERE id = %d) TO STDOUT (FORMAT %s)", s.name, s.id, format))
		if err = t.orWarning(err); err == nil {
			_, err = t.postgres.CopyFrom(t.Context(), &data,
				fmt.Sprintf("COPY %s (id, %s) FROM STDIN (FORMAT %s)", bare(table), s.name, format))
		}
		return err
	})
}

func without(samples []*sample, unwanted func(*sample) bool) []*sample {
	return slices.DeleteFunc(slices.Clone(samples), unwanted)
}

// inPostgres returns the samples that PostgreSQL has too.
func (t *trial) inPostgres() []*sample {
	return without(t.samples, func(s *sample) bool { return s.postgres == nil })
}

// isNullDocument is true of the one value that JSON can't tell from a missing one.
func isNullDocument(s *sample) bool { return s.of.Kind == types.JSON && *s.postgres == "null" }

func inJSON(samples []*sample) []*sample { return without(samples, isNullDocument) }

func (t *trial) expectText(s *sample, text []byte) {
	if text == nil || string(text) != *s.postgres {
		t.Errorf("%s has become %q, want %q", s, text, *s.postgres)
	}
}

func (t *trial) expectJSON(s *sample, member json.RawMessage) {
	if s.of.Kind == types.JSON {
		value, err := s.of.ParseText(string(member))
		t.expect(s, value, err)
		return
	}
	value, err := s.of.FromJSON(member)
	t.expect(s, value, err)
}

// object is a row in JSON.
type object map[string]json.RawMessage

// members returns the value of each sample from all rows of a table.
func (t *trial) members(rows []object) map[*sample]json.RawMessage {
	found := map[*sample]json.RawMessage{}
	for _, row := range rows {
		s := t.sampleOf(string(row["id"]))
		found[s] = row[s.name]
	}
	t.expectAll(len(found))
	return found
}

func (t *trial) sampleOf(id string) *sample {
	i, err := strconv.Atoi(id)
	must(t.T, err)
	return t.samples[i]
}

func (t *trial) expectAll(rows int) {
	if rows != len(t.samples) {
		t.Fatalf("%d rows, want %d", rows, len(t.samples))
	}
}

func (t *trial) shell(format, script string) (string, error) {
	var out, said strings.Builder
	o := shell.Options{Hosts: t.Hosts(), Execute: script, Format: format, Stdout: &out, Stderr: &said, HistoryFile: "-"}
	if shell.Run(t.Context(), o) != 0 {
		return "", errors.New(said.String())
	}
	return out.String(), nil
}

// shellFields returns the field of each sample from the CSV of all rows of a table.
func (t *trial) shellFields(script string) map[*sample]string {
	out, err := t.shell("csv", script)
	must(t.T, err)
	in, err := formats.OpenReader("rows.csv", strings.NewReader(out)) // encoding/csv would drop carriage returns
	must(t.T, err)
	file, err := formats.Open(in, formats.Options{Delimiter: ',', Escape: formats.EscapeNone, HeaderLine: 1})
	must(t.T, err)
	r, names, found := file.Rows(), file.Names, map[*sample]string{}
	for row, err := r.Read(); err == nil; row, err = r.Read() {
		s := t.sampleOf(row.Fields[0])
		found[s] = row.Fields[slices.Index(names, s.name)]
	}
	t.expectAll(len(found))
	return found
}

// post runs a statement over HTTP, in a database unless that is "".
func (t *trial) post(database, statement string, params ...json.RawMessage) ([]object, error) {
	return t.postFrom(nil, database, statement, params)
}

// postFrom returns the rows of all pages from a page state on.
func (t *trial) postFrom(state *string, database, statement string, params []json.RawMessage) ([]object, error) {
	body, err := json.Marshal(struct {
		CQL       string            `json:"cql"`
		Database  string            `json:"database,omitempty"`
		Params    []json.RawMessage `json:"params,omitempty"`
		PageState *string           `json:"page_state,omitempty"`
	}{statement, database, params, state})
	must(t.T, err)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, t.URL()+"/v1/query", bytes.NewReader(body))
	must(t.T, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	must(t.T, err)
	body, err = io.ReadAll(response.Body)
	must(t.T, errors.Join(err, response.Body.Close()))
	if response.StatusCode != http.StatusOK {
		return nil, errors.New(string(body))
	}
	var answer struct {
		Rows      []object
		Warnings  []string
		PageState *string `json:"page_state"`
	}
	must(t.T, json.Unmarshal(body, &answer))
	t.warnings = append(t.warnings, answer.Warnings...)
	if answer.PageState == nil {
		return answer.Rows, nil
	}
	rest, err := t.postFrom(answer.PageState, database, statement, params)
	return append(answer.Rows, rest...), err
}
