package integration

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/formats"
)

func fileRoutes() []route {
	all := []route{
		{"load_postgres_csv", (*trial).loadPostgresCSV},
		{"load_create", (*trial).loadIntoNewTable},
		{"shell_copy", func(t *trial) { t.copyInShell("", func(table string) string { return table }, t.samples) }},
		{"import", (*trial).importIntoNewCluster},
		{"unload_timestamps", func(t *trial) {
			t.throughFile(unload.Options{Format: formats.CSV, Times: true}, t.samples)
		}},
		{"unload_snapshot", (*trial).throughSnapshot},
	}
	written := []formats.Format{formats.CSV, formats.TSV, formats.NDJSON, formats.Parquet, formats.Workbook}
	for _, format := range written {
		all = append(all, route{"unload_" + string(format), func(t *trial) {
			t.throughFile(unload.Options{Format: format}, t.samples)
		}})
	}
	return all
}

// load loads a file, and fails unless every value is stored whole.
func (t *trial) load(o load.Options) {
	o.Hosts = t.Hosts()
	o.Rejected = func(r load.Reject) { t.Errorf("%s: %q is rejected: %s", r.Column, r.Value, r.Reason) }
	summary, err := load.Run(t.Context(), o)
	if err != nil || summary.Rounded > 0 {
		t.Fatal(err, summary.Notes)
	}
}

// throughFile unloads the table source, or a query of it, and loads the file into a new table.
func (t *trial) throughFile(o unload.Options, samples []*sample) {
	if o.Query == "" {
		o.Table = "source"
	}
	file, note := t.unload(o)
	if o.Format == formats.NDJSON {
		if samples = inJSON(samples); !strings.Contains(note, "just null") {
			t.Errorf("the note omits the document that is null: %q", note)
		}
	}
	table := t.create("")
	t.load(load.Options{Table: table, Input: file, Name: "rows." + string(o.Format)})
	t.expectTable(t.driver, table, samples)
}

func (t *trial) throughQuery(format formats.Format) {
	t.throughFile(unload.Options{Format: format, Database: "db", Query: "SELECT * FROM source"}, t.inPostgres())
}

func (t *trial) unload(o unload.Options) (file *bytes.Buffer, note string) {
	o.To, o.Keyspace, file = session.Options{Hosts: t.Hosts()}, string(t.in), &bytes.Buffer{}
	summary, err := unload.Run(t.Context(), o, file)
	must(t.T, err)
	return file, summary.Note
}

// throughSnapshot omits a database's arrays of timestamps. Without them, one SQL query unloads a transactional table.
func (t *trial) throughSnapshot() {
	omitted := func(c *column) bool { return c.of.HasMicros() && !c.of.IsMicros() }
	t.fixture = new(*t.fixture)
	t.columns = slices.DeleteFunc(slices.Clone(t.columns), omitted)
	table, samples := t.create(""), without(t.samples, func(s *sample) bool { return omitted(s.column) })
	t.fill(table, samples)
	file, note := t.unload(unload.Options{Table: bare(table), Format: formats.CSV})
	if note != "" {
		t.Error(note)
	}
	t.route += "_copy"
	table = t.create("")
	t.load(load.Options{Table: table, Input: file, Name: "rows.csv"})
	t.expectTable(t.driver, table, samples)
}

// loadPostgresCSV loads a file as PostgreSQL's COPY writes it, which has the texts NULL and \N without quotes.
func (t *trial) loadPostgresCSV() {
	file := bytes.NewBufferString("id")
	for _, c := range t.columns {
		file.WriteString("," + c.name)
	}
	for _, s := range t.inPostgres() {
		field := *s.postgres
		if field == "" || strings.ContainsAny(field, ",\"\r\n") {
			field = `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
		}
		fmt.Fprint(file, "\n", s.id)
		for _, c := range t.columns {
			if file.WriteByte(','); c == s.column {
				file.WriteString(field)
			}
		}
	}
	table := t.create("")
	t.load(load.Options{Table: table, Input: file, Name: "rows.csv", Null: new("")})
	t.expectTable(t.driver, table, t.inPostgres())
}

// loadIntoNewTable has the types that --create chooses. The second table is created from Parquet, and has a float too.
func (t *trial) loadIntoNewTable() {
	row := "1,9007199254740993,0.5,t,2024-01-31,2024-01-02 03:04:05.123+00,01:02:03,10.0.0.1,Zoë"
	if t.in == inDatabase {
		row = strings.Replace(row, ".123", ".123456", 1)
	}
	in := string(t.in)
	t.load(load.Options{Table: in + ".created", Create: true, Key: []string{"id"}, Name: "rows.csv",
		Input: strings.NewReader("id,a,b,c,d,e,f,g,h\n" + strings.Replace(row, ",t,", ",true,", 1))})
	must(t.T, t.postgres.Exec(t.Context(), "ALTER TABLE created ADD COLUMN i real").Close())
	must(t.T, t.postgres.Exec(t.Context(), "UPDATE created SET i = 0.1 WHERE id = 1").Close())
	file, _ := t.unload(unload.Options{Table: "created", Format: formats.Parquet})
	t.load(load.Options{Table: in + ".recreated", Create: true, Key: []string{"id"}, Name: "rows.parquet", Input: file})
	r := t.postgres.ExecParams(t.Context(), "SELECT * FROM recreated", nil, nil, nil, nil).Read()
	if r.Err != nil || len(r.Rows) != 1 || string(bytes.Join(r.Rows[0], []byte(","))) != row+",0.1" {
		t.Errorf("%s has become %s (%v)", row, r.Rows, r.Err)
	}
}

func (t *trial) copyInShell(first string, name func(table string) string, samples []*sample) {
	table, file := t.create(""), filepath.Join(t.TempDir(), "rows.csv")
	_, err := t.shell("csv",
		fmt.Sprintf("%sCOPY %s TO '%s';\nCOPY %s FROM '%[3]s';", first, name(t.source()), file, name(table)))
	must(t.T, err)
	t.expectTable(t.driver, table, samples)
}

// importIntoNewCluster also checks the declarations that give the bytes their meaning.
func (t *trial) importIntoNewCluster() {
	other := nodetest.Start(t.T, nodetest.Setting("cluster_name", "other"))
	_, err := migrate.Run(t.Context(), migrate.Options{
		From: session.Options{Hosts: t.Hosts()}, To: session.Options{Hosts: other.Hosts()}, Only: []string{t.source()},
	})
	must(t.T, err)
	there := &trial{T: t.T, fixture: &fixture{in: t.in, driver: connectDriver(t.T, other)}}
	t.expectTable(there.driver, t.source(), t.samples)
	if got, want := there.declarations(), t.declarations(); got != want {
		t.Errorf("the import has declared\n%s\nwant\n%s", got, want)
	}
}

func (t *trial) declarations() string {
	described, err := t.cql("DESCRIBE ONLY KEYSPACE " + string(t.in))
	must(t.T, err)
	_, options, _ := strings.Cut(fmt.Sprintf("%s", described), "durable_writes")
	columns, err := t.cql("SELECT column_name, sql_type FROM system_views.declared_columns "+
		"WHERE keyspace_name = ? AND table_name = 'source'", []byte(t.in))
	must(t.T, err)
	return fmt.Sprintf("%s %s", options, columns)
}
