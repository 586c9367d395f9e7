package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/formats"
)

// load runs a load with flags such as overwrite or max-rejects=1, and checks the summary, its notes and the error for a text.
// A file's name begins with a slash. Anything else is the text of a pipe.
func (n loadNode) load(t *testing.T, table, file, flags, says string) {
	t.Helper()
	o := load.Options{Hosts: n.Hosts(), Table: table, File: file, Checkpoint: 1}
	var reasons []string
	if o.Rejected = func(r load.Reject) { reasons = append(reasons, r.Reason) }; !filepath.IsAbs(file) {
		o.File, o.Name, o.Input = "", "pipe", strings.NewReader(file)
	}
	for flag := range strings.FieldsSeq(flags) {
		name, value, _ := strings.Cut(flag+"=true", "=")
		if err := o.Set(name, strings.TrimSuffix(value, "=true")); err != nil {
			t.Fatal(err)
		}
	}
	sum, err := load.Run(t.Context(), o)
	got := fmt.Sprintf("%d rows, %d rejects, %d overwritten, %v; %q %q", sum.Rows, sum.Rejects, sum.Overwritten, err, sum.Notes, reasons)
	if !strings.Contains(got, says) {
		t.Errorf("%s with %q: got %s, want %q", table, flags, got, says)
	}
}

func (n loadNode) expect(t *testing.T, query string, want ...string) {
	t.Helper()
	if got := n.rows(t, query); !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

func TestALineIsAWholeRow(t *testing.T) {
	db := startLoadNode(t)
	db.Exec("CREATE TABLE ks.t (p int, c int, s int static, v int, l list<int>, d int DEFAULT 5, other int, PRIMARY KEY (p, c))")
	const old = "p,c,s,v,l,d,other\n1,1,7,7,[7],7,7\n"
	for _, c := range []struct{ file, flags, says, want string }{
		{"p,c,s,v,l,d\n1,1,,,,\n", "", "0 overwritten", "||||7"},
		{"p,c,s,v,l,d\n1,1,,,,2\n", "skip-nulls", "0 overwritten", "7|7|[7]|2|7"},
		{"p,c,v,l,d\n1,1,1,[1],1\n1,1,,[2],1\n", "", "line 3 replaced line 2", "7||[2]|1|7"},
		{"p,c,v,l,d\n1,1,1,[1],1\n1,1,,[2],1\n", "overwrite", "0 overwritten", "7||[2]|1|7"},
		{"p,c,v,d\n1,1,1,1\n1,1,01,1\n", "", "0 overwritten", "7|1|[7]|1|7"},
		{"p,c,s,d\n1,1,1,1\n1,2,,1\n", "", "1 overwritten", "|7|[7]|1|7"},
		{"p,c,s\n1,,\n1,,3\n", "", "1 rows, 1 rejects", "3|7|[7]|7|7"},
		{`{"p": 1, "c": 1}` + "\n" + `{"p": 1, "c": 2, "v": 1}`, "", "2 rows", "7||[7]|5|7"},
		{`{"p": 1, "c": 1}` + "\n" + `{"p": 1, "c": 2, "v": 1}`, "skip-nulls", "2 rows", "7|7|[7]|7|7"},
		{"p,c,v,l,d,writetime(d)\n1,1,,[],2,\n", "", "1 rows", ""},
	} {
		db.load(t, "ks.t", old, "", "1 rows")
		file := c.file
		if c.want == "" { // The nulls of a file with write times are as old as the line's newest value.
			stamp := db.rows(t, "SELECT writetime(v) + 1 FROM ks.t WHERE p = 1 AND c = 1")[0]
			file, c.want = strings.TrimSpace(file)+stamp, "7|||2|7"
		}
		db.load(t, "ks.t", file, c.flags, c.says)
		db.expect(t, "SELECT s, v, l, d, other FROM ks.t WHERE p = 1 AND c = 1", c.want)
	}
	late := strings.Repeat(`{"p": 1, "c": 1}`+strings.Repeat(" ", 1000)+"\n", formats.SampleBytes/1000) + `{"p": 1, "c": 2, "other": 1}`
	db.load(t, "ks.t", late, "", "the first objects lack the member other")
	db.load(t, "ks.t", writeLoadFile(t, filepath.Join(t.TempDir(), "late.json"), late), "", " 0 rejects")
	db.expect(t, "SELECT c, other FROM ks.t", "1|", "2|1")
}

func TestADatabaseKeepsItsRows(t *testing.T) {
	db := startLoadNode(t)
	db.Exec(`CREATE TABLE db.t (id int PRIMARY KEY, v numeric(5,1), c char(4), doc jsonb, at timestamptz(0), a int[], f real)`)
	const file = "id,v,c,doc,at,a,f\n" + `1,1.26,"a  ","{""b"": 1.0,  ""a"": 2}",2024-01-01 00:00:00.7,"{1,2}",NaN` + "\n2,,,,,,\n"
	db.load(t, "db.t", file, "", "2 rows, 0 rejects")
	db.load(t, "db.t", file, "", "0 rows, 2 rejects")
	db.load(t, "db.t", file, "resume", "2 rows, 0 rejects")
	db.load(t, "db.t", "id,v\n1,9\n", "resume", "--overwrite replaces it")
	db.load(t, "db.t", "id,v,writetime(v)\n1,9,1\n", "", "--overwrite replaces it")
	db.expect(t, "SELECT id, v FROM db.t", "1|1.3", "2|")
	db.load(t, "db.t", "id,v\n1,\n2,8\n2,4\n", "overwrite", "3 rows, 0 rejects, 0 overwritten")
	db.expect(t, "SELECT id, v FROM db.t", "1|", "2|4.0")
}

func TestResumeRefusesWhatItCannotComplete(t *testing.T) {
	db := startLoadNode(t)
	const create, text = "CREATE TABLE db.t (k serial PRIMARY KEY, n int CHECK (n > 0));", "n\n1\n0\n2\nx\n3\n"
	db.Exec(create)
	file := writeLoadFile(t, filepath.Join(t.TempDir(), "in.csv"), text)
	stop := func() { db.load(t, "db.t", file, "max-rejects=1", "run the same command with --resume") }
	stop()
	db.load(t, "db.t", file, "", "pass --resume")
	db.load(t, "db.t", file, "resume null=1", "have changed")
	db.load(t, "db.t", writeLoadFile(t, file, strings.Replace(text, "1", "4", 1)), "resume", "have changed")
	db.load(t, "db.t", writeLoadFile(t, file, text), "resume", "3 rows, 2 rejects")
	db.load(t, "db.t", file, "resume", "no stopped load")
	db.load(t, "db.t", text, "resume", "no stopped load")
	db.expect(t, "SELECT n FROM db.t", "1", "2", "3")

	stop()
	db.Exec("TRUNCATE db.t")
	db.load(t, "db.t", file, "resume", "3 rows, 2 rejects")
	db.expect(t, "SELECT n FROM db.t", "1", "2", "3")

	stop()
	db.Exec("DROP TABLE db.t; " + create + " INSERT INTO db.t (n) VALUES (9)")
	db.load(t, "db.t", file, "resume", "have changed")
}

func TestAFolderLoads(t *testing.T) {
	db, folder := startLoadNode(t), t.TempDir()
	db.load(t, "ks.t", folder, "create", "has no files")
	for _, name := range strings.Fields("_SUCCESS .DS_Store ~$a.xlsx a.csv~ c.rejects c.rejects.errors b.resume") {
		writeLoadFile(t, filepath.Join(folder, name), "no,rows\n1,2\n")
	}
	writeLoadFile(t, filepath.Join(folder, "a.csv"), "id,n\n1,1\n2,2\n")
	writeLoadFile(t, filepath.Join(folder, "b.csv"), "n;id\n3;2\n1;1\n")
	writeLoadFile(t, filepath.Join(folder, "empty.csv"), "")
	db.load(t, "ks.t", folder, "create key=id", "b.csv replaced line 3 of")
	db.expect(t, "SELECT id, n FROM ks.t", "1|1", "2|3")
	db.load(t, "db.t", folder, "create", "4 rows, 0 rejects, 0 overwritten, <nil>")
	db.expect(t, "SELECT id, n FROM db.t", "1|1", "1|1", "2|2", "2|3")
	if err := os.Mkdir(filepath.Join(folder, "year=2024"), 0o700); err != nil {
		t.Fatal(err)
	}
	db.load(t, "ks.t", folder, "", "year=2024 is not a file")
}

func TestSeveralFilesAreReadAlike(t *testing.T) {
	db, folder := startLoadNode(t), t.TempDir()
	db.Exec("CREATE TABLE ks.t (id int PRIMARY KEY, amount decimal)")
	writeLoadFile(t, filepath.Join(folder, "a.csv"), "id,amount\n1,\"1.234,50\"\n2,\"7,50\"\n")
	writeLoadFile(t, filepath.Join(folder, "b.csv"), "id,amount\n3,1.250\n")
	db.load(t, "ks.t", folder, "", "--decimal")
	db.expect(t, "SELECT id, amount FROM ks.t")
	db.load(t, "ks.t", folder, "decimal=,", "3 rows")
	db.expect(t, "SELECT id, amount FROM ks.t", "1|1234.50", "2|7.50", "3|1250.00")

	folder = t.TempDir()
	db.Exec("TRUNCATE ks.t")
	writeLoadFile(t, filepath.Join(folder, "a.json"), `{"id": 1, "amount": 5}`)
	writeLoadFile(t, filepath.Join(folder, "b.json"), `{"id": 1}`+"\n"+`{"id": 2, "amount": 6}`)
	db.load(t, "ks.t", folder, "overwrite", "3 rows")
	db.expect(t, "SELECT id, amount FROM ks.t", "1|", "2|6.00")
}
