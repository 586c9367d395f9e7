package integration

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var drawnSeed = flag.Uint64("drawn-seed", 0, "the seed of TestDrawnLoads' first table")

// loadedKind says what a table does with the lines of a file.
type loadedKind struct {
	name, definition string // without a definition, the load creates the table
	keyed            bool   // id is the key, and the last line of a key wins
	keepsRows        bool   // the first line wins, unless --overwrite is given
	counters         bool
}

const drawnColumns = "amount decimal, day date, note text, n int"

var loadedKinds = []loadedKind{
	{name: "ks.plain", keyed: true, definition: "(id int PRIMARY KEY, p int, " + drawnColumns + ")"},
	{name: "ks.series", keyed: true,
		definition: "(p int, id bigint, " + drawnColumns + ", PRIMARY KEY (p, id)) WITH series = {'unit': 's'}"},
	{name: "ks.paxos", keyed: true,
		definition: "(p int, id int, " + drawnColumns + ", PRIMARY KEY (p, id)) WITH transactional_mode = 'full'"},
	{name: "ks.counters", keyed: true, counters: true, definition: "(p int, id int, n counter, PRIMARY KEY (p, id))"},
	{name: "ks.log", definition: "(p int, id int, " + drawnColumns + ") WITH series = {}"},
	{name: "ks.uuid", definition: "(k uuid DEFAULT uuid() PRIMARY KEY, p int, id int, " + drawnColumns + ")"},
	{name: "ks.created"},
	{name: "db.keyed", keyed: true, keepsRows: true,
		definition: "(id int PRIMARY KEY, p int, amount numeric(9,2), day date, note varchar(20), n int UNIQUE)"},
	{name: "db.serial", definition: "(k serial PRIMARY KEY, p int, id int, amount numeric, day date, note text, n int UNIQUE)"},
	{name: "db.hidden", definition: "(p int, id int, amount numeric, day date, note text, n int UNIQUE)"},
}

// TestDrawnLoads writes a drawn table in drawn conventions, and loads it with drawn interruptions and corrected rejects.
// The result must be the table, or a refusal that names a flag which then gives the table.
func TestDrawnLoads(t *testing.T) {
	db := startLoadNode(t)
	for seed := *drawnSeed; seed < *drawnSeed+testscale.Count[uint64](20, 40, 2000); seed++ {
		kind := loadedKinds[seed%uint64(len(loadedKinds))]
		t.Run(fmt.Sprint(seed, "-", kind.name), func(t *testing.T) {
			d := &drawnLoad{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), loadedKind: kind, db: db}
			d.name += fmt.Sprint(seed)
			d.drawLines()
			d.writeFiles()
			d.loadAll()
		})
	}
}

// drawnLine has a row's values. Zero is null, except for the id.
type drawnLine struct {
	id, cents, n int
	day          time.Time
	note         string
	mistyped     bool // in the file, n is no number
}

type drawnLoad struct {
	*testing.T
	*rand.Rand
	loadedKind
	db    loadNode
	lines []drawnLine
	o     load.Options
	flags map[string]string // that describe the files
}

func (d *drawnLoad) drawLines() {
	repeats := d.keyed && d.IntN(3) > 0
	for i := range 20 + d.IntN(60) {
		l := drawnLine{id: i, n: i + 1, cents: 100 * d.IntN(3) * (1001 + d.IntN(8000))}
		l.note = []string{"", "tea", "NA", "Kraków", "a;b"}[d.IntN(5)]
		if d.IntN(4) > 0 {
			l.day = time.Date(2024, time.Month(1+d.IntN(12)), 1+d.IntN(12), 0, 0, 0, 0, time.UTC)
		}
		switch {
		case i == 0: // Only this line shows how numbers are written, and sometimes how dates are.
			l.cents, l.note, l.day = 123450, "tea", time.Date(2024, 1, 2+23*d.IntN(2), 0, 0, 0, 0, time.UTC)
		case d.definition != "" && d.IntN(12) == 0:
			l.id, l.mistyped = 1000+i, true
		case repeats:
			l.id = d.IntN(i + 1)
		}
		d.lines = append(d.lines, l)
	}
}

// writeFiles writes the lines into the files of a folder.
func (d *drawnLoad) writeFiles() {
	delimiter, marks := []string{",", ";", "\t", "JSON"}[d.IntN(4)], []string{",.", ".,"}[d.IntN(2)]
	dates := [][2]string{{"ymd", "2006-01-02"}, {"dmy", "02/01/2006"}, {"mdy", "01/02/2006"}}[d.IntN(3)]
	latin := delimiter != "JSON" && d.IntN(4) == 0
	d.flags = map[string]string{"dates": dates[0], "decimal": marks[1:], "encoding": "windows-1252"}
	d.o = load.Options{Hosts: d.db.Hosts(), Table: d.name, File: d.TempDir(), Create: d.definition == "", Overwrite: d.IntN(3) == 0}
	names := []string{"p", "id", "n", "amount", "day", "note"}
	if d.counters {
		names = names[:3]
	}
	parts := 1
	if !d.o.Create {
		parts += d.IntN(2)
	}
	for i, lines := range slices.Collect(slices.Chunk(d.lines, len(d.lines)/parts+1)) {
		text := strings.Join(names, delimiter) + "\n"
		if delimiter == "JSON" {
			text = ""
		}
		for _, l := range lines {
			text += formatLine(names, l.fields(marks, dates[1], d.counters, delimiter == "JSON"), delimiter) + "\n"
		}
		if latin {
			text = strings.ReplaceAll(text, "ó", "\xf3")
		}
		writeLoadFile(d.T, filepath.Join(d.o.File, fmt.Sprint("part-", i)), text)
	}
	writeLoadFile(d.T, filepath.Join(d.o.File, "_SUCCESS"), "done")
}

// partition is the same for all counters, so that no increment is in flight when a connection breaks.
func (l drawnLine) partition(counters bool) int {
	if counters {
		return 0
	}
	return l.id % 3
}

func (l drawnLine) fields(marks, layout string, counters, isJSON bool) []string {
	fields := []string{fmt.Sprint(l.partition(counters)), fmt.Sprint(l.id), fmt.Sprint(l.n), "", "", l.note}
	if l.mistyped {
		fields[2] += "?x"
	}
	if l.cents > 0 && isJSON {
		fields[3] = fmt.Sprintf("%.2f", float64(l.cents)/100)
	} else if l.cents > 0 {
		fields[3] = fmt.Sprintf("%d%c%03d%c%02d", l.cents/1e5, marks[0], l.cents/100%1000, marks[1], l.cents%100)
		fields[3] = strings.TrimSuffix(fields[3], marks[1:]+"00")
	}
	if !l.day.IsZero() {
		fields[4] = l.day.Format(layout)
	}
	return fields
}

// formatLine writes a line. A JSON object lacks its nulls.
func formatLine(names, fields []string, delimiter string) string {
	var parts []string
	for i, name := range names {
		_, notNumber := strconv.ParseFloat(fields[i], 64)
		if strings.Contains(fields[i], delimiter) || delimiter == "JSON" && notNumber != nil {
			fields[i] = `"` + fields[i] + `"`
		}
		if delimiter != "JSON" {
			parts = append(parts, fields[i])
		} else if fields[i] != `""` {
			parts = append(parts, fmt.Sprintf("%q: %s", name, fields[i]))
		}
	}
	if delimiter == "JSON" {
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return strings.Join(parts, delimiter)
}

// expect returns the table's rows, and what the load has to report.
func (d *drawnLoad) expect(old []drawnLine) (rows []string, rejects, overwritten int64) {
	table, seen := map[int]drawnLine{}, map[int]bool{}
	for _, l := range old {
		table[l.id] = l
	}
	for _, l := range d.lines {
		_, exists := table[l.id]
		refused := exists && d.keepsRows && !d.o.Overwrite
		if l.mistyped || refused {
			rejects++
		} else if seen[l.id] && !d.o.Overwrite {
			overwritten++
		}
		if seen[l.id] = true; !refused {
			table[l.id] = l
		}
	}
	for l := range maps.Values(table) {
		fields := l.fields("", time.DateOnly, d.counters, true)
		if fields[2] = fmt.Sprint(l.n); d.counters {
			fields = fields[:3]
		}
		rows = append(rows, strings.Join(fields, "|"))
	}
	slices.Sort(rows)
	return rows, rejects, overwritten
}

func (d *drawnLoad) loadAll() {
	d.o.Checkpoint, d.o.Linger = 1000<<d.IntN(6), 1
	var old []drawnLine
	if !d.o.Create {
		d.db.Exec("CREATE TABLE " + d.name + " " + d.definition)
	}
	for id := 3; id < 9 && d.keyed && !d.counters && d.IntN(3) > 0; id++ {
		old = append(old, drawnLine{id: id, n: -id, note: "old"})
		d.db.Exec(fmt.Sprintf("INSERT INTO %s (p, id, n, note) VALUES (%d, %d, %d, 'old')", d.name, id%3, id, -id))
	}
	want, rejects, overwritten := d.expect(old)
	sum := d.loadUntilComplete()
	if sum.Rows != int64(len(d.lines))-rejects || sum.Rejects != rejects || sum.Overwritten != overwritten {
		d.Errorf("%v, want %d of %d rows rejected and %d overwritten", sum, rejects, len(d.lines), overwritten)
	}
	d.loadRejects()
	columns := "p, id, n, amount, day, note"
	if d.counters {
		columns = "p, id, n"
	}
	if got := d.db.rows(d.T, "SELECT "+columns+" FROM "+d.name); !slices.Equal(got, want) {
		d.Errorf("the table has\n%q, want\n%q", got, want)
	}
}

// loadUntilComplete passes the flags that refusals name, and resumes after each interruption.
func (d *drawnLoad) loadUntilComplete() load.Summary {
	for stops := 1 + d.IntN(3); ; {
		sum, stopped, err := d.loadOnce(stops > 0)
		d.Logf("%v; interrupted: %t: %v", sum, stopped, err)
		unnamed := func(name string) bool { return !strings.Contains(fmt.Sprint(err), "--"+name) }
		named := slices.DeleteFunc(slices.Sorted(maps.Keys(d.flags)), unnamed)
		switch {
		case err == nil:
			return sum
		case stopped:
			stops, d.o.Resume = stops-1, true
		case len(named) > 0 && sum.Rows == 0 && d.o.Set(named[0], d.flags[named[0]]) == nil:
			delete(d.flags, named[0])
		default:
			d.Fatal(err)
		}
	}
}

// loadOnce may interrupt the load at a drawn response: by Ctrl-C, by the loss of the node, or by killing the command.
func (d *drawnLoad) loadOnce(interrupt bool) (sum load.Summary, stopped bool, err error) {
	ctx, cancel := context.WithCancel(d.Context())
	defer cancel()
	o, how, journal := d.o, d.IntN(3), filepath.Join(d.o.File, "part-0.resume")
	if d.counters { // Their connections would be retried for seconds, and Ctrl-C would leave an increment in flight.
		how = 1
	}
	var atKill []byte
	link := &breakingLink{journal: journal, counting: d.IntN(5) == 0, responses: 1 + d.IntN(1<<d.IntN(4)), atBreak: func() bool {
		if stopped = true; how == 0 {
			cancel()
			return false
		}
		if how == 1 {
			atKill, _ = os.ReadFile(journal)
			cancel()
		}
		return true
	}}
	if interrupt {
		o.Connect.Dial, o.Attempts, o.Single = link.dial, 1, true
	}
	sum, err = load.Run(ctx, o)
	link.mu.Lock()
	defer link.mu.Unlock()
	if atKill != nil { // The command has written nothing since, and its last line may be cut short.
		writeLoadFile(d.T, journal, string(atKill)+"\n{\"Settled\":99")
		err = cmp.Or(err, context.Canceled)
	}
	return sum, stopped, err
}

// loadRejects corrects the rejected rows, and loads them with the same flags or none.
func (d *drawnLoad) loadRejects() {
	files, _ := filepath.Glob(filepath.Join(d.o.File, "*.rejects"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		writeLoadFile(d.T, file, strings.ReplaceAll(string(text), "?x", ""))
		o := []load.Options{d.o, {Hosts: d.o.Hosts, Table: d.o.Table}}[d.IntN(2)]
		o.File, o.Resume = file, false
		sum, loadErr := load.Run(d.Context(), o)
		if err = errors.Join(err, loadErr); err != nil || sum.Rows != int64(bytes.Count(text, []byte("?x"))) {
			d.Errorf("the rejects\n%sgive %v: %v", text, sum, err)
		}
	}
}

// breakingLink counts the responses that arrive once a load has a journal, or from its first row on.
// It may lose the last one, and all connections.
type breakingLink struct {
	journal string
	atBreak func() (lose bool)

	mu        sync.Mutex
	counting  bool
	responses int
	broken    bool
}

type breakingConn struct {
	net.Conn
	link *breakingLink
}

func (l *breakingLink) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	return breakingConn{conn, l}, err
}

func (c breakingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if _, statErr := os.Stat(c.link.journal); statErr == nil && n > 0 && c.link.counting {
		if c.link.responses--; c.link.responses == 0 {
			c.link.broken = c.link.atBreak()
		}
	}
	if c.link.broken {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c breakingConn) Write(b []byte) (int, error) {
	c.link.mu.Lock()
	const opcodeAt = 4
	op, broken := wire.Opcode(b[min(opcodeAt, len(b)-1)]), c.link.broken
	c.link.counting = c.link.counting || op == wire.OpExecute || op == wire.OpBatch
	if c.link.mu.Unlock(); broken {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// loadNode has the keyspace ks and the database db.
type loadNode struct {
	*nodetest.Cluster
	conn *wire.Client
}

func startLoadNode(t *testing.T) loadNode {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks; CREATE DATABASE db")
	conn, err := wire.Dial(t.Context(), db.Hosts()[0], wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return loadNode{db, conn}
}

// rows returns the sorted result of a query. A null is empty, and an amount has two decimals.
func (n loadNode) rows(t *testing.T, query string) (rows []string) {
	t.Helper()
	res, err := n.conn.Query(t.Context(), query, &wire.Params{Consistency: 1})
	if err != nil {
		t.Fatal(err)
	}
	for res.Next() {
		fields := make([]string, len(res.Columns))
		for i, value := range res.Row() {
			if value != nil {
				fields[i] = string(res.Columns[i].Type.AppendText(nil, value))
			}
			if amount, err := strconv.ParseFloat(fields[i], 64); err == nil && res.Columns[i].Name == "amount" {
				fields[i] = fmt.Sprintf("%.2f", amount)
			}
		}
		rows = append(rows, strings.Join(fields, "|"))
	}
	slices.Sort(rows)
	return rows
}

func writeLoadFile(t *testing.T, path, text string) string {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
