package load

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// emptyCluster has four nodes in one data center, one in another, and no keyspace. The connection is to a further
// node, which has no tokens.
type emptyCluster struct{ Conn }

func (emptyCluster) Close() error { return nil }

func (emptyCluster) Query(_ context.Context, cql string, _ *wire.Params) (*wire.Result, error) {
	texts := map[string][]string{
		"SELECT data_center, tokens FROM system.local": {"tiebreaker"},
		"SELECT data_center, tokens FROM system.peers": {"east", "east", "west", "east", "east"},
	}[cql]
	var rows []byte
	for _, text := range texts {
		tokens := []byte{0, 0, 0, 1, 0, 0, 0, 1, '7'} // a set of one text
		if text == "tiebreaker" {
			tokens = nil
		}
		rows = wire.AppendBytes(wire.AppendBytes(rows, []byte(text)), tokens)
	}
	meta := wire.EncodeMetadata([]wire.Column{{Name: "c", Type: types.VarcharType}, {Name: "tokens", Type: types.BlobType}}, wire.V4)
	r := wire.Response{Header: wire.Header{Op: wire.OpResult, Version: wire.V4}}
	r.Body = meta.AppendRows(nil, wire.RowsOptions{}, len(texts), rows)
	return r.Result(nil)
}

// dryRun shows the table that --create makes of a file. flags are name=value, with spaces between them.
func dryRun(ctx context.Context, file []byte, flags string) (Summary, error) {
	o := Options{Table: "ks.t", Input: bytes.NewReader(file), Create: true, DryRun: true}
	o.Dial = func(context.Context, string, wire.ClientOptions) (Conn, error) { return emptyCluster{}, nil }
	o.Spool = func() (formats.SpoolFile, error) { return &memorySpool{}, nil }
	for flag := range strings.FieldsSeq(flags) {
		name, value, _ := strings.Cut(flag, "=")
		if err := o.Set(name, value); err != nil {
			return Summary{}, err
		}
	}
	return Run(ctx, o)
}

type memorySpool struct{ bytes.Buffer }

func (*memorySpool) Close() error { return nil }

func (s *memorySpool) ReadAt(b []byte, at int64) (int, error) {
	return bytes.NewReader(s.Bytes()).ReadAt(b, at)
}

// shown writes a preview as columns and rows with bars between them, without the column of row numbers.
func shown(p *Preview) string {
	n := len(p.Columns)
	if p.Columns[n-1] == "row bigint" {
		n--
	}
	lines := []string{strings.Join(p.Columns[:n], ",")}
	for _, row := range p.Rows {
		lines = append(lines, strings.Join(row[:n], ","))
	}
	return strings.Join(append(lines, p.Rejects...), "|")
}

const twoTables = "id,name\n1,Ada\n2,Bo\n\nOrders\nitem,count,price\nnut,5,1.5\nbolt,7,2.5\nnail,9,3.5\n"

func secondTable(last int) string {
	return fmt.Sprintf("the line seems to belong to a second table: --last-line %d leaves it out, and --last-line end loads it", last)
}

// createCases have the table that a file gives, or "" if it is refused, and a part of the notes or of the error.
var createCases = []struct{ name, file, flags, want, says string }{
	{"years as names", "region,2023,2024\nnorth,1,2\nsouth,closed,closed\n", "",
		"region text,2023 text,2024 text|'north','1','2'|'south','closed','closed'", "line 1 is the header"},
	{"words in the first row are no units", "region,2023,2024\nsouth,closed,closed\nnorth,1,2\n", "",
		"region text,2023 text,2024 text|'south','closed','closed'|'north','1','2'", ""},
	{"units", "name,mass\n,kg\nAda,5\n", "", "name text,mass int|'Ada',5", ""},
	{"dashes for units", "name,mass\n,-\nAda,5\n", "", "name text,mass int|'Ada',5", ""},
	{"units as data", "name,mass\n,kg\nAda,5\n", "header=1", "name text,mass text|null,'kg'|'Ada','5'", ""},
	{"units by option", "name,mass\nwho,heavy\nAda,5\n", "header=1-2", "name text,mass int|'Ada',5", ""},
	{"no header", "1,Ada\n2,Bo\n", "", "column_1 int,column_2 text|1,'Ada'|2,'Bo'", "the file has no header"},
	{"no header, a title", "Run\n0,NaN\n0.5,2\n", "", "column_1 double,column_2 double|0,NaN|0.5,2", "skipped above the data: Run"},
	{"no header, a gap", "Ada,5\nBo,\nCy,7\n", "", "column_1 text,column_2 int|'Ada',5|'Bo',null|'Cy',7", "no header"},
	{"no header, not finite", "1.5,nan\n-inf,2\n3,inf\n", "header=none",
		"column_1 double,column_2 double|1.5,NaN|-Infinity,2|3,Infinity", ""},
	{"numbered columns", "0,1,2\n7,3,9\n4,8,1\n", "", "", "--header none"},
	{"years above years", "who,2023,2024\nAda,1990,2001\n", "", "", "--header none"},
	{"decades above counts", "land,1990,2000,2010\nDE,83,2050,77\nFR,67,1800,70\n", "", "", "--header none"},
	{"two numbered columns", "0,1\n5.5,6.1\n7.2,9.3\n", "", "", "--header none"},
	{"no header, two years", "Ada,1990,2020\nBo,1985,2001\n", "",
		"column_1 text,column_2 int,column_3 int|'Ada',1990,2020|'Bo',1985,2001", "no header"},
	{"a number as a name", "id,5\n1,2\n", "", "id int,5 int|1,2", "line 1 is the header"},
	{"blank extra fields", "a;b\nx;y;\"\n\"\nz;w; \n", "header=1", "a text,b text|'x','y'|'z','w'", ""},
	{"filled extra fields", "a,b\n1,2\n3,4,5\n", "", "a int,b int|1,2|line 3: the row has 3 fields, expected 2", ""},
	{"a header of two rows", "Day,Travel,,Sum\n,Air,Rail,\nMon,1,2,3\n", "",
		"Day text,Travel Air int,Travel Rail int,Sum int|'Mon',1,2,3", "the header continues in ,Air,Rail, (line 2)"},
	{"many comments", strings.Repeat("#key,value\n", 7) + "a,b,c\n" + strings.Repeat("1,2,4\n", 8), "last-line=9",
		"a int,b int,c int|1,2,4", "line 8 is the header"},
	{"many titles", strings.Repeat("key=value\n", 7) + "a;b\n" + strings.Repeat("1;2\n", 8), "last-line=9",
		"a int,b int|1,2", "line 8 is the header"},
	{"row names", "\"a\",\"b\"\n\"x\",1,2\n\"y\",3,4\n", "", "column_1 text,a int,b int|'x',1,2|'y',3,4", "row name"},
	{"a preamble of values", "Runs,5\nSeed,7\n\nid,score\n1,2\n3,4\n", "", "", "--header 4 if id,score"},
	{"a damaged first row", "1,2024-01-01,#DIV/0!\n2,2024-01-02,5\n", "", "", "--header none"},
	{"no field for a blank name", "a,b,\n1,2\n" + strings.Repeat("3,4,\n", 6), "",
		"a int,b int|1,2" + strings.Repeat("|3,4", 4), ""},
	{"inches", "id,size\n1,5\" pipe\n2,7\"\n", "", `id int,size text|1,'5" pipe'|2,'7"'`, ""},
	{"tables without a gap", "run,a,b\n1,2,3\nrun,c\n1,4\n", "",
		"run int,a int,b int|1,2,3|line 3: " + secondTable(2), "--header 3 loads the next"},
	{"words stay words", "k,v,w\n1,Ng,NO\n2,NA,SI\n", "", "k int,v text,w text|1,'Ng','NO'|2,'NA','SI'", "--null NA reads it as null"},
	{"null among quoted texts", "\"k\",\"v\"\n1,\"NA\"\n2,NA\n", "", "k int,v text|1,'NA'|2,null", `"NA" is read as null in 1 field`},
	{"lists of integers", "k,v\n1,3\n2,\"2,4\"\n3,1\n", "", "k int,v text|1,'3'|2,'2,4'|3,'1'", "may be a list"},
	{"decimal commas in quotes", "a,b\n\"2,4\",\"7,05\"\n", "", "a double,b double|2.4,7.05", ""},
	{"lists between semicolons", "k;v\n1;3\n2;2,4\n3;1\n", "", "k int,v text|1,'3'|2,'2,4'|3,'1'", "may be a list"},
	{"pairs between tabs", "k\tv\n1\t2,4\n", "", "", "a number or a list"},
	{"pairs that are numbers", "k\tv\n1\t2,4\n", "decimal=,", "k int,v double|1,2.4", ""},
	{"pairs that are lists", "k\tv\n1\t2,4\n", "decimal=.", "k int,v text|1,'2,4'", ""},
	{"two delimiters", "1,5;2,5\n3,5;4,5\n", "", "", `--delimiter ";"`},
	{"one column with decimal commas", "price\n1,5\n7,25\n", "", "", "--delimiter tab if the file has one column"},
	{"versions", "k,v\n1,2024.1.2\n", "", "k int,v text|1,'2024.1.2'", ""},
	{"thousands, or a fraction", "k,v\n1,\"1,250\"\n", "", "", "--decimal"},
	{"thousands beside a fraction", "k,v\n0.5,\"1,250\"\n", "", "k double,v int|0.5,1250", ""},
	{"an unknown delimiter", "1::F::20\n2::M::21\n", "", "", "the delimiter is unknown"},
	{"one column, said", "full name\nAda King\n", "delimiter=tab header=1", "full name text|'Ada King'", ""},
	{"null words, kept", "k,v\n1,5\n2,None\n", "null=", "k int,v text|1,'5'|2,'None'", ""},
	{"null by option", "k,v\n1,5\n2,gone\n", "null=gone", "k int,v int|1,5|2,null", ""},
	{"decimal commas", "a;b\n1,250;0,5\n", "", "a decimal,b double|1.250,0.5", ""},
	{"perhaps decimal commas", "a;b\n1,250;x\n", "", "", "--decimal"},
	{"no header, one row", "1,Ada\n", "", "", "--header none"},
	{"no header, years", "Ada,1990\nBo,1985\n", "", "column_1 text,column_2 int|'Ada',1990|'Bo',1985", "no header"},
	{"no header, said", "1,Ada\n2,Bo\n", "header=none", "column_1 int,column_2 text|1,'Ada'|2,'Bo'", ""},
	{"only words", "Ann,Oslo\nBo,Rome\n", "", "", "pass --header 1 if it names the columns, or --header none"},
	{"only words and a null", "Ann,NA\nBo,3\nCy,4\n", "", "", "--header none"},
	{"only words, with a key", "a,b\nc,d\n", "key=a", "a text,b text|'c','d'", "line 1 is the header: a,b; --header none"},
	{"an empty string in JSON", `{"t": "04:14:00", "d": "2024-01-31"}` + "\n" + `{"t": "", "d": ""}`, "",
		"t text,d text|'04:14:00','2024-01-31'|'',''", ""},
	{"a wider title", "By the lab,Saturday, May 4 2024\nwave,level\n4000,98\n3999,97\n", "",
		"wave int,level int|4000,98|3999,97", "skipped above it: By the lab"},
	{"a title as wide", "Exported,2024-01-01\nid,name\n1,Ada\n", "", "", "--header 2 if id,name"},
	{"titles", "Report\n# today\n\nid,name\n1,Ada\n", "", "id int,name text|1,'Ada'", "# today (line 2)"},
	{"groups", "who,,when,\nid,name,day,n\n1,Ada,2024-01-01,2\n", "",
		"id int,name text,day date,n int|1,'Ada','2024-01-01',2", "line 2 is the header"},
	{"pandas", ",a\nx,y\nz,w\n", "header=1", "column_1 text,a text|'x','y'|'z','w'", ""},
	{"short rows", "id,name,score,why\n1,Ada,3\n2,Bo\n", "",
		"id int,name text,score int,why text|1,'Ada',3,null|2,'Bo',null,null", ""},
	{"short rows, rejected", "id,name,score\n1,Ada,3\n2,Bo\n", "short-rows=reject",
		"id int,name text,score int|1,'Ada',3|line 3: the row has 2 fields, expected 3; --short-rows null loads it", ""},
	{"spaces are kept", "id, word\n1, tea\n2, milk\n", "keep-spaces=true", "id int,word text|1,' tea'|2,' milk'", ""},
	{"a sheet of no workbook", "id,word\n1,tea\n", "sheet=a", "id int,word text|1,'tea'", "--sheet has no effect"},
	{"single quotes", "id,word\n1,'tea'\n2,'milk, cold'\n3,'it''s'\n", "",
		"id int,word text|1,'tea'|2,'milk, cold'|3,'it''s'", "single quotes"},
	{"apostrophes", "id,word\n1,'tis\n2,dogs'\n3,'a'\n", "", "id int,word text|1,'''tis'|2,'dogs'''|3,'''a'''", ""},
	{"empty quoted fields", "\"id\",\"name\"\n\"1\",\"Ada\"\n\"\",\"\"\n", "", "id int,name text|1,'Ada'|null,null", ""},
	{"two tables", twoTables, "", "id int,name text|1,'Ada'|2,'Bo'|line 6: " + secondTable(3), "--header 6 loads the next"},
	{"the second table", twoTables, "header=6",
		"item text,count int,price double|'nut',5,1.5|'bolt',7,2.5|'nail',9,3.5", ""},
	{"three tables", "a,b\n1,2\n\nc,d,e\n3,4,5\n\nf,g,h,i\n6,7,8,9\n", "", "a int,b int|1,2|line 4: " + secondTable(2), "several tables"},
	{"tables of one width", "id,name\n1,Ada\n\ncode,city\n7,Oslo\n", "last-line=2", "id int,name text|1,'Ada'", ""},
	{"short dates", "day\n1/3/24\n2/1/24\n", "", "day text|'1/3/24'|'2/1/24'", "--dates mdy-1950"},
	{"perhaps two tables", "name,n\nAda,1\n\nBo,absent\nCy,3\n", "", "", "--last-line 2 if"},
	{"a lone word among words", "a,b,c\nx,y,z\n\nw,,\np,q,\nr,s,\n", "", "", "--last-line 2 if"},
	{"one table, said", "name,n\nAda,1\n\nBo,absent\nCy,3\n", "last-line=end",
		"name text,n text|'Ada','1'|'Bo','absent'|'Cy','3'", ""},
	{"blank lines", "a,b\n1,x\n\n2,y\n3,z\n\na,b\n4,w\n", "", "a int,b text|1,'x'|2,'y'|3,'z'|4,'w'", ""},
	{"NaN", `{"a": NaN, "b": NaN, "c": "NaN x"}` + "\n" + `{"a": 0.12345678901234568, "b": "x", "c": [-Infinity]}`, "",
		`a double,b text,c text|NaN,null,'NaN x'|0.12345678901234568,'x','["-Infinity"]'`, "b: 1 value lost"},
	{"a list in one object", `{"id": 7, "items": [{"n": 1}]}`, "", "n int|1", "ignored: id"},
	{"a list in one line", `{"id": 7, "items": [{"n": 1}]}`, "format=ndjson", `id int,items text|7,'[{"n": 1}]'`, ""},
	{"keys in microseconds", "at,v\n2024-03-01T10:00:00.123456Z,1\n2024-03-01T10:00:00.123789Z,2\n", "key=at",
		"at text,v int|'2024-03-01T10:00:00.123456Z',1|'2024-03-01T10:00:00.123789Z',2", "a timestamp would drop digits"},
	{"keys that are equal decimals", "k,c\n1,1.50\n1,1.5\n", "key=k,c", "", "has the same primary key as an earlier row"},
	{"keys in JSON", `{"k": 1}` + "\n" + `{"k": 1}`, "key=k", "", "has the same primary key as an earlier row"},
	{"no such key", "k\n1\n", "key=x", "", `"x" is not in the file`},
	{"names that need quotes", "Order ID\n1\n", "", "Order ID int|1", "--names snake would name it order_id"},
	{"snake", "Order ID,Total ($),total,2023,Order,größeInCm,%\n1,2,3,4,5,6,7\n", "names=snake key=order_id",
		"order_id int,total int,total_2 int,c_2023 int,order_ int,grosse_in_cm int,column_7 int|1,2,3,4,5,6,7", ""},
	{"snake in JSON", `{"a b": 1, "aB": 2}`, "names=snake", "a_b int,a_b_2 int|1,2", ""},
}

func TestCreateFromFiles(t *testing.T) {
	for _, c := range createCases {
		t.Run(c.name, func(t *testing.T) {
			sum, err := dryRun(t.Context(), []byte(c.file), c.flags)
			got, said := "", strings.Join(sum.Notes, "\n")
			if err != nil {
				said = err.Error()
			} else {
				got = shown(sum.Preview)
			}
			if got != c.want || !strings.Contains(said, c.says) {
				t.Errorf("got  %s\nwant %s\nsaid %s\nwant %s", got, c.want, said, c.says)
			}
		})
	}
}

func TestSecondTableBeyondTheSample(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 1100
	var first strings.Builder
	for i := range rows {
		fmt.Fprintf(&first, "%d,%s\n", i, strings.Repeat("x", 1000))
	}
	for _, c := range []struct {
		rest          string
		more, rejects int64
		says          string
		doubt         bool
	}{
		{"\nOrders\ncode,city\n1,Oslo\n2,Rome\n", 0, 3, "up to line 1101", false},
		{"\nsoon,y\nnever,z\n-1,z\n", 0, 3, "up to line 1101", true},
		{"\n-1,y\n-2,z\n\n-3,w\n", 3, 0, "", false},
	} {
		file := "k,v\n" + first.String() + c.rest
		s := newServer(t, "k partition_key int", "v regular text")
		sum := mustLoad(t, options(t, s, file), rows+c.more, c.rejects)
		if !strings.Contains(strings.Join(sum.Notes, "\n"), c.says) {
			t.Errorf("%q: notes are %q", c.rest, sum.Notes)
		}
		sum, err := dryRun(t.Context(), []byte(file), "")
		if c.doubt != errors.Is(err, formats.ErrDoubt) || !c.doubt && (err != nil || sum.Preview.Columns[0] != "k int") {
			t.Errorf("%q, for a new table: %v", c.rest, err)
		}
	}
}

func TestUnloadedWorkbookIsAllData(t *testing.T) {
	s := newServer(t, "k partition_key text", "v regular int")
	var file bytes.Buffer
	columns := []formats.Column{{Name: "k", Type: types.VarcharType}, {Name: "v", Type: types.IntType}}
	w, err := formats.NewWriter(&file, formats.Workbook, columns)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(w.Write([][]byte{[]byte("---"), nil}), w.Write([][]byte{[]byte("Total"), nil}), w.Close())
	if err != nil {
		t.Fatal(err)
	}
	mustLoad(t, options(t, s, file.String()), 2, 0)
}

func TestKeyspaceFitsTheCluster(t *testing.T) {
	sum, err := dryRun(t.Context(), []byte("k\n1\n"), "")
	want := "CREATE KEYSPACE IF NOT EXISTS ks WITH replication = " +
		"{'class': 'NetworkTopologyStrategy', 'east': 3, 'west': 1} AND auto_replication = true"
	if err != nil || sum.Preview.Keyspace != want {
		t.Errorf("%+v, %v", sum.Preview, err)
	}
}

// A table that was created from a file accepts other files like it.
func TestSecondFileOfItsKind(t *testing.T) {
	s := newServer(t, "column_1 partition_key int", "column_2 regular text")
	sum := mustLoad(t, options(t, s, "1,a\n2,b, \n"), 2, 0)
	wantRows(t, s, "column_1=1 column_2=a", "column_1=2 column_2=b")
	if !strings.Contains(strings.Join(sum.Notes, "\n"), "1 row had blank fields after the last column") {
		t.Errorf("notes are %q", sum.Notes)
	}
	s = newServer(t, "day partition_key text", "travel_air regular int", "travel_rail regular int")
	mustLoad(t, options(t, s, "Day,Travel,\n,Air,Rail\nMon,1,2\n"), 1, 0)
	wantRows(t, s, "day=Mon travel_air=1 travel_rail=2")
}

func TestDataAboveTheHeader(t *testing.T) {
	s := newServer(t, "k partition_key int", "v regular text")
	_, err := Run(t.Context(), options(t, s, "1,a\nk,v\n2,b\n"))
	if doubt := (*formats.Doubt)(nil); !errors.As(err, &doubt) || len(s.dump()) > 0 {
		t.Errorf("%v, and rows are %v", err, s.dump())
	}
}

func TestOverwrittenAndRounded(t *testing.T) {
	s := newServer(t, "k partition_key int", "at regular timestamp", "d regular double", "f regular float", "l regular list<float>")
	const file = "k,at,d,f,l\n" +
		"1,2024-03-01T10:00:00.123456Z,0.10000000000000001,0.1,[0.5]\n" +
		"1,2024-03-01T10:00:00.123000Z,9007199254740993,16777217,\"[1, 0.123456789012]\"\n" +
		"2,2024-03-01T10:00:01Z,1e-999,1e10,\n"
	sum := mustLoad(t, options(t, s, file), 3, 0)
	notes := strings.Join(sum.Notes, "\n")
	for _, want := range []string{"at: 1 value lost", "d: 2 values lost", "16777217 (line 3) is stored as", "l: 1 value",
		"1 row overwrote other values with the same primary key: first, line 3 replaced line 2", "To keep all rows"} {
		if !strings.Contains(notes, want) {
			t.Errorf("no %q in\n%s", want, notes)
		}
	}
	if sum.Overwritten != 1 || sum.Rounded != 5 {
		t.Errorf("%+v", sum)
	}
}

func TestNaNIsNotRounded(t *testing.T) {
	s := newServer(t, "k partition_key int", "d regular double", "l regular list<double>")
	o := options(t, s, `{"k": 1, "d": NaN, "l": [NaN, -Infinity]}`)
	o.Format = formats.NDJSON
	if sum := mustLoad(t, o, 1, 0); sum.Rounded != 0 {
		t.Errorf("%q", sum.Notes)
	}
}

// With little memory, a key set finds every conflict, and nothing else.
func TestKeySetIsExactInBoundedMemory(t *testing.T) {
	keys := keySet{account: (&budget.Pool{Request: 1 << 18, Total: 1 << 18}).Open()}
	defer keys.close()
	const rows, odd = 50_000, 0x9e3779b97f4a7c15
	for line := range uint64(2 * rows) {
		keys.add(line%rows*odd, line/(2*rows-3), 0, int64(line))
	}
	count, first, earlier, err := keys.conflicts()
	if count != 3 || first != 2*rows-3 || earlier != rows-3 || err != nil || keys.size < rows*entryBytes {
		t.Errorf("%d conflicts, the first of lines %d and %d; %d bytes on disk: %v", count, earlier, first, keys.size, err)
	}
}

func TestCqlshNullFields(t *testing.T) {
	s := newServer(t, "k partition_key int", "h regular int", "p regular frozen<tuple<int, int, int>>")
	s.table[1].Type = &types.Type{Kind: types.UDT, Keyspace: "ks", Name: "a", Frozen: true, Fields: []string{"road", "zip"},
		Elems: []*types.Type{types.VarcharType, types.IntType}}
	mustLoad(t, options(t, s, "k,h,p\n1,\"{road: , zip: 5}\",\"(, 2, )\"\n2,\"{road: 'x', zip: }\",\n"), 2, 0)
	wantRows(t, s, "k=1 h={road: null, zip: 5} p=(null, 2, null)", "k=2 h={road: 'x', zip: null}")
}

// Nothing of a row over the limit is written.
func TestLongRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	defer func(size int) { rowTextBytes = size }(rowTextBytes)
	rowTextBytes = formats.MaxRowBytes
	long := strings.Repeat("H", rowTextBytes+1<<20)
	for name, c := range map[string]struct {
		row   string
		stops bool
	}{
		"plain":                 {long + "TAIL,2", false},
		"in quotes":             {`"` + long + `,""x",2`, false},
		"lines in quotes":       {"\"x\n" + long + "\nTAIL,2\n\",4", true},
		"lines after the limit": {`"` + long + "\nTAIL,2\n\",4", true},
	} {
		s := newServer(t, "id partition_key int", "v regular text")
		sum, err := Run(t.Context(), options(t, s, "v,id\na,1\n"+c.row+"\nc,3\n"))
		if c.stops {
			if err == nil || !strings.Contains(err.Error(), "line 3 is longer than 16 MiB") {
				t.Errorf("%s: %v", name, err)
			}
			wantRows(t, s, "id=1 v=a")
			continue
		}
		if err != nil || sum.Rejects != 1 {
			t.Errorf("%s: %v, %v", name, sum, err)
		}
		wantRows(t, s, "id=1 v=a", "id=3 v=c")
	}
}

// repeated gives a compressed file of a beginning and then a gibibyte of one text, as frames that follow each other.
func repeated(t *testing.T, compress func(io.Writer) io.WriteCloser, begin, text string) []byte {
	frame := func(text string) []byte {
		var b bytes.Buffer
		z := compress(&b)
		if _, err := io.WriteString(z, text); err != nil || z.Close() != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	return append(frame(begin), bytes.Repeat(frame(strings.Repeat(text, 1<<20/len(text))), 1<<10)...)
}

func TestExpandingUploadsAreRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	defer func(size int) { rowTextBytes = size }(rowTextBytes)
	rowTextBytes = formats.MaxRowBytes
	gz := func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }
	zst := func(w io.Writer) io.WriteCloser {
		z, _ := zstd.NewWriter(w) // fails only for wrong options
		return z
	}
	for name, file := range map[string][]byte{
		"gzip of one line": repeated(t, gz, "k,v\n1,", "x"),
		"zstd of one line": repeated(t, zst, "k,v\n1,", "x"),
		"nested JSON":      repeated(t, gz, `[{"k": 1, "v": `, "["),
		"many elements":    fmt.Appendf(nil, `{"k": 1, "v": [%s1]}`, strings.Repeat("1,", 400_000)),
		"a large window":   {0x28, 0xB5, 0x2F, 0xFD, 0, 17 << 3, 1, 0, 0},
	} {
		pool := &budget.Pool{Request: 32 << 20, Total: 32 << 20}
		s := newServer(t, "k partition_key int", "v regular text")
		o := options(t, s, string(file))
		o.Format = ""
		if _, err := Run(budget.With(t.Context(), pool.Open()), o); !errors.Is(err, budget.ErrLimit) {
			t.Errorf("%s: %.300v", name, err)
		}
		if _, err := dryRun(budget.With(t.Context(), pool.Open()), file, ""); !errors.Is(err, budget.ErrLimit) &&
			!errors.Is(err, budget.ErrBusy) {
			t.Errorf("%s, for a new table: %.300v", name, err)
		}
	}
	s := newServer(t, "k partition_key int", "v regular text")
	_, err := Run(t.Context(), options(t, s, string(repeated(t, zst, "k,v\n1,", "x"))))
	if err == nil || !strings.Contains(err.Error(), "its end was not found") {
		t.Errorf("without an account: %.300v", err)
	}
}

type panickingReader struct{}

func (panickingReader) Read([]byte) (int, error) { panic("in the input") }

type panickingConn struct{ Conn }

func (panickingConn) Send(wire.Request, func(wire.Response, error)) error { panic("in the connection") }

func TestPanicFailsOnlyTheLoad(t *testing.T) {
	budget.TolerateBugs(t)
	for name, change := range map[string]func(*Options, *server){
		"sampling": func(o *Options, _ *server) { o.Input = io.MultiReader(o.Input, panickingReader{}) },
		"reading":  func(o *Options, _ *server) { o.Now = func() time.Time { panic("in a row") } },
		"sending": func(o *Options, _ *server) {
			o.Dial = func(ctx context.Context, addr string, c wire.ClientOptions) (Conn, error) {
				conn, err := wire.Dial(ctx, addr, c)
				return panickingConn{conn}, err
			}
		},
		"settling": func(o *Options, s *server) {
			s.mu.fault = func(int, []map[string][]byte) *wire.Error { return wire.Errorf(wire.CodeInvalid, "no") }
			o.Rejected = func(Reject) { panic("in a reject") }
		},
	} {
		s := newServer(t, flights...)
		o := options(t, s, many(3))
		change(&o, s)
		if _, err := Run(t.Context(), o); !errors.Is(err, budget.ErrPanic) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
