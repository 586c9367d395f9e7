package oracle

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/vnodes/types"
)

// storedValue is an entry of testdata/stored.txt: a column's type and a literal. Its answer is the stored value as
// text, cast to text, as JSON, and in binary format.
type storedValue struct {
	*session
	table, declared, literal string
	text                     string // of the literal
	binary                   []byte // as PostgreSQL sends it; nil if it refuses the value
}

// storedPaths are the ways in which a value gets into a column.
var storedPaths = []struct {
	name  string
	write func(v *storedValue) error
}{
	{"literal", func(v *storedValue) error { return v.run("INSERT INTO # (k, v) VALUES (1, @)") }},
	{"update", func(v *storedValue) error { return v.run("INSERT INTO # VALUES (1); UPDATE # SET v = @ WHERE k = 1") }},
	{"default", func(v *storedValue) error {
		return v.run("ALTER TABLE # ALTER v SET DEFAULT @; INSERT INTO # VALUES (1); ALTER TABLE # ALTER v DROP DEFAULT")
	}},
	{"text parameter", func(v *storedValue) error { return v.bind([]byte(v.text), 0) }},
	{"COPY", func(v *storedValue) error {
		return v.copy("csv", []byte(`1,"`+strings.ReplaceAll(v.text, `"`, `""`)+"\"\n"))
	}},
	{"binary parameter", func(v *storedValue) error { return v.bind(v.binary, 1) }},
	{"binary COPY", func(v *storedValue) error {
		return v.copy("binary", append(types.AppendElement([]byte(binaryCopyHead), v.binary), 0xff, 0xff))
	}},
}

// binaryCopyHead is the header, and the start of a row of two fields, of which the first is 1.
const binaryCopyHead = "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x02\x00\x00\x00\x04\x00\x00\x00\x01"

// sameBinary ignores the payload of NaN, and that arrays of varchar and char travel as arrays of text.
var sameBinary = strings.NewReplacer("7ff8000000000001", "7ff8000000000000", "00000413", "00000019", "00000412", "00000019")

func (v *storedValue) expand(statement string) string {
	return strings.NewReplacer("#", v.table, "@", v.literal).Replace(statement)
}

func (v *storedValue) run(statement string) error {
	return v.conn.Exec(v.t.Context(), v.expand(statement)).Close()
}

func (v *storedValue) bind(value []byte, format int16) error {
	insert := v.expand("INSERT INTO # (k, v) VALUES (1, $1)")
	return v.conn.ExecParams(v.t.Context(), insert, [][]byte{value}, nil, []int16{format}, nil).Read().Err
}

func (v *storedValue) copy(format string, data []byte) error {
	_, err := v.conn.CopyFrom(v.t.Context(), bytes.NewReader(data), v.expand("COPY # FROM STDIN (FORMAT "+format+")"))
	return err
}

// after returns what a write has stored, and deletes it. The last column says whether the literal finds the row.
func (v *storedValue) after(write func(*storedValue) error) answer {
	err := write(v)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return answer{state: e.Code, message: e.Message}
	}
	check(v.t, err)
	var copied bytes.Buffer
	_, err = v.conn.CopyTo(v.t.Context(), &copied, v.expand("COPY (SELECT * FROM # WHERE k = 1) TO STDOUT (FORMAT binary)"))
	check(v.t, err)
	finds := "v = @"
	if strings.TrimSuffix(v.declared, "[]") == "json" { // it has no equality
		finds = "true"
	}
	a := v.ask(v.expand("SELECT v, v::text || '', to_json(v), " + finds + " FROM # WHERE k = 1"))
	if a.state != "" { // it must not pass for a refusal of the write
		v.t.Errorf("%s %s is stored, but reading it gives %s", v.declared, v.literal, a)
	}
	a.rows = append(a.rows, sameBinary.Replace(fmt.Sprintf("0x%x", copied.Bytes()[len(binaryCopyHead)+4:copied.Len()-2])))
	check(v.t, v.run("DELETE FROM # WHERE k = 1"))
	return a
}

// eachStored visits the entries, each with an empty table that has a column of its type.
func eachStored(s *session, entries []*entry, visit func(*entry, *storedValue)) {
	var declared []string
	s.must("SET TIME ZONE 'Europe/Berlin'")
	for _, e := range entries {
		name, quoted, _ := strings.Cut(e.statement, " '")
		if !slices.Contains(declared, name) {
			s.must(fmt.Sprintf("CREATE TABLE t%d (k int PRIMARY KEY, v %s)", len(declared), name))
			declared = append(declared, name)
		}
		v := &storedValue{
			session: s, table: fmt.Sprint("t", slices.Index(declared, name)), declared: name, literal: "'" + quoted,
			text: strings.ReplaceAll(quoted[:len(quoted)-1], "''", "'"),
		}
		if len(e.want.rows) == 2 {
			var err error
			v.binary, err = hex.DecodeString(e.want.rows[1][2:])
			check(s.t, err)
		}
		visit(e, v)
	}
}

// TestStoredValues writes odd values of every column type to a database, by every path.
func TestStoredValues(t *testing.T) {
	const file = "testdata/stored.txt"
	entries := readEntries(t, file)
	if *postgresHost != "" {
		eachStored(postgresSession(t, "oracle_stored"), entries, func(e *entry, v *storedValue) {
			e.want = v.after(storedPaths[0].write)
		})
		if *record {
			writeEntries(t, file, entries)
		}
	}
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE stored")
	eachStored(connect(t, "port=15432 dbname=stored host="+nodeAddress), entries, func(e *entry, v *storedValue) {
		for _, path := range storedPaths {
			if !strings.HasPrefix(path.name, "binary") || v.binary != nil && !e.has("@refused") {
				byPath := *e
				byPath.statement += " by " + path.name
				byPath.judge(t, v.after(path.write))
			}
		}
	})
}

func init() { excuse("TestQueriesOfStoredValues compares it", "host") }

func TestQueriesOfStoredValues(t *testing.T) {
	const file = "testdata/stored_queries.txt"
	entries := readEntries(t, file)
	if *postgresHost != "" {
		if askPostgres(postgresSession(t, "oracle_stored"), entries); *record {
			writeEntries(t, file, entries)
		}
	}
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE stored")
	s := connect(t, "port=15432 dbname=stored host="+nodeAddress)
	for _, e := range entries {
		e.judge(t, s.ask(e.statement))
	}
}
