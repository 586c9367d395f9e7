package faults

import (
	"fmt"
	"mime"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// This file generates the programs of TestReleasedCommands that vary files, sequences of commands, and HTTP headers.

// oddColumns have the usual values of a column, and values that could make a reader revise its guesses.
var oddColumns = []struct {
	name, cqlType string
	usual, odd    []string
}{
	{"codes", "text", []string{"CA", "NY"}, []string{"NA", "NULL", "-"}},
	{"names", "text", []string{"Ada", "Grace"},
		[]string{"NA", `\N`, "", `C:\temp`, `a\tb`, `ends\`, "  indented", `5" nail`, "'quoted'", "Total", "# note", "é"}},
	{"western", "text", []string{"T\xfcr", "caf\xe9"}, []string{"m\xb2K", "\x80 5", "\xc6r\xf8"}}, // Windows-1252
	{"seconds", "timestamp", []string{"1700000000", "1700000060"},
		[]string{"0", "253402300799", "1700000000000", "2024-01-31"}},
	{"dates", "date", []string{"31/01/2024", "01/02/2024"}, []string{"1/2/24", "2024-01-31"}},
	{"numbers", "double", []string{"1.459", "2.5"}, []string{"1e3", "NaN", "-", "(12)"}},
}

// fileShape says how a file with an odd value is written and passed.
type fileShape struct {
	dialect    string // csv, tsv, or spaced for CSV with spaces in its header
	late, pipe bool   // late: the value is beyond the first MiB
}

func (s fileShape) String() string {
	return s.dialect + map[bool]string{true: "-late", false: "-early"}[s.late] + map[bool]string{true: "-pipe"}[s.pipe]
}

// fileShapes has each dialect, position and way of passing at least once, and with -upgrade-full all combinations.
func fileShapes() (shapes []fileShape) {
	if !*upgradeFull {
		return []fileShape{{"csv", true, true}, {"tsv", true, false}, {"spaced", false, false}}
	}
	for _, dialect := range []string{"csv", "tsv", "spaced"} {
		for i := range 4 {
			shapes = append(shapes, fileShape{dialect, i&1 != 0, i&2 != 0})
		}
	}
	return shapes
}

// file returns rows with the usual values, and then one with the odd value, whose id sorts last.
func (s fileShape) file(usual []string, odd string) string {
	rows, padding := 4, "word"
	if s.late {
		rows, padding = 2200, strings.Repeat("x", 500)
	}
	delimiter := map[string]string{"csv": ",", "tsv": "\t", "spaced": ","}[s.dialect]
	lines := []string{strings.Join([]string{"id", "v", "w"}, delimiter+map[string]string{"spaced": " "}[s.dialect])}
	for i := range rows {
		lines = append(lines, strings.Join([]string{strconv.Itoa(i), usual[i%len(usual)], padding}, delimiter))
	}
	return strings.Join(append(lines, "99999"+delimiter+odd+delimiter+"word", ""), "\n")
}

// valuePrograms load files that have one odd value.
func valuePrograms(*testing.T) (programs []program) {
	for _, c := range oddColumns {
		for _, odd := range c.odd {
			for _, shape := range fileShapes() {
				programs = append(programs, newProgram(func(w *workplace) {
					w.define(createKeyspace, "CREATE TABLE ks.t (id int PRIMARY KEY, v "+c.cqlType+", w text)")
					if file := shape.file(c.usual, odd); shape.pipe {
						w.pipe(w.binary, file, "load - --table ks.t")
					} else {
						w.nodedb("load --table ks.t", w.input(strings.Replace(shape.dialect, "spaced", "csv", 1), file))
					}
				}, c.name, strings.ReplaceAll(strconv.QuoteToASCII(odd), " ", "_"), shape.String()))
			}
		}
	}
	return programs
}

// longRowPrograms load files in which the first or the last row is longer than a MiB.
func longRowPrograms(*testing.T) (programs []program) {
	layouts := map[string][2]string{"csv": {"id,v\n", "%d,%s\n"}, "json": {"", `{"id": %d, "v": "%s"}` + "\n"}}
	for format, layout := range layouts {
		for _, key := range []string{"int", "serial", "created"} {
			for position, long := range map[string]int{"first": 0, "last": 2} {
				file := layout[0]
				for i := range 3 {
					file += fmt.Sprintf(layout[1], 10+i, strings.Repeat("x", 1+map[int]int{long: 1_200_000}[i]))
				}
				programs = append(programs, newProgram(func(w *workplace) {
					if w.define("CREATE DATABASE ks"); key == "created" {
						w.nodedb("load --table ks.t --create --key id", w.input(format, file))
						return
					}
					w.define("CREATE TABLE ks.t (id " + key + " PRIMARY KEY, v text)")
					w.nodedb("load --table ks.t", w.input(format, file))
				}, format, key, position))
			}
		}
	}
	return programs
}

// exportPrograms unload a table in each format, with each switch of the last release. They keep the file, or load it
// with the same release, with the last release, or by a list of the columns that the last release has written.
func exportPrograms(t *testing.T) (programs []program) {
	switches := []string{""}
	for _, f := range releasedFlags(t, "unload") {
		if f.placeholder == "" && f.name != "json" {
			switches = append(switches, "--"+f.name)
		}
	}
	for _, format := range []string{"csv", "tsv", "json", "parquet", "xlsx"} {
		for _, flag := range switches {
			add := func(use string, then func(w *workplace, file string)) {
				programs = append(programs, newProgram(func(w *workplace) {
					w.stock()
					w.define("CREATE TABLE ks.copy (id int PRIMARY KEY, p text, v text)")
					w.nodedb("unload --table ks.t in." + format + " " + flag)
					then(w, "in."+format)
				}, format+flag, use))
			}
			add("load", func(w *workplace, file string) { w.nodedb("load --table ks.copy", file) })
			add("released-load", func(w *workplace, file string) { w.pipe(*upgradeFrom, "", "load --table ks.copy", file) })
			if format == "csv" || format == "json" {
				add("content", func(w *workplace, file string) { w.must(os.Rename(w.path(file), w.path("out."+format))) })
			}
			if format == "csv" {
				var header string
				add("load-columns", func(w *workplace, file string) {
					if header == "" { // the last release runs first
						header, _, _ = strings.Cut(readText(t, w.path(file)), "\r\n")
					}
					w.nodedb("load --table ks.copy --header 1", file, "--columns", header)
				})
			}
		}
	}
	return programs
}

// linkPrograms unload to a name that exists.
func linkPrograms(*testing.T) (programs []program) {
	links := map[string]func(old, name string) error{"file": os.Rename, "hard": os.Link, "symbolic": os.Symlink}
	for kind, link := range links {
		programs = append(programs, newProgram(func(w *workplace) {
			w.stock()
			w.must(os.WriteFile(w.path("old.csv"), []byte("yesterday\n"), 0o600))
			w.must(link(w.path("old.csv"), w.path("out.csv")))
			w.nodedb("unload out.csv --table ks.t")
		}, kind))
	}
	return programs
}

// sequencePrograms write, take a snapshot, back up the table and back up the snapshot in each order, and then restore.
func sequencePrograms(*testing.T) (programs []program) {
	steps := map[string]func(*workplace){
		"write":    func(w *workplace) { w.define("DELETE FROM ks.t WHERE id = 1") },
		"snapshot": func(w *workplace) { w.nodedb("snapshot -t a ks") },
		"backup":   func(w *workplace) { w.nodedb("backup backups ks") },
		"copy":     func(w *workplace) { w.nodedb("backup backups --snapshot a") },
	}
	orders := [][]string{{"snapshot", "copy"}}
	for _, step := range []string{"write", "backup"} {
		var longer [][]string
		for _, order := range orders {
			for at := range len(order) + 1 {
				longer = append(longer, slices.Insert(slices.Clone(order), at, step))
			}
		}
		orders = longer
	}
	for _, order := range orders {
		programs = append(programs, newProgram(func(w *workplace) {
			w.stock()
			for _, step := range order {
				steps[step](w)
			}
			w.nodedb("restore backups ks.t --as ks.back")
		}, order...))
	}
	return programs
}

// headerPrograms send a query with each value of a header, and with each pair of the values of a list.
func headerPrograms(*testing.T) (programs []program) {
	for header, values := range map[string][]string{
		"Accept": {"application/json", "application/x-ndjson", "text/csv", "text/html", "application/xml;q=0.9",
			"text/*", "application/*", "*/*", "*/*;q=0.1"},
		"Accept-Encoding": {"identity", "br", "*"},
		"Content-Type": {"application/json", "application/json; charset=utf-8", "text/plain",
			"application/x-www-form-urlencoded"},
	} {
		for i, value := range values {
			lists := []string{value}
			for _, next := range values[i+1:] {
				if header != "Content-Type" {
					lists = append(lists, value+", "+next)
				}
			}
			for _, list := range lists {
				programs = append(programs, newProgram(func(w *workplace) {
					const query = `{"cql": "SELECT key FROM system.local"}`
					response, body := e2e.HTTPDo(w.t, w.node, "POST", "/v1/query", query, header, list)
					mediaType, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type")) // none is recorded as ""
					w.record("%d %s %s", response.StatusCode, mediaType, response.Header.Get("Content-Encoding"))
					if response.StatusCode != 200 {
						w.complaint = "\n  " + body
					}
				}, header, strings.ReplaceAll(list, " ", "")))
			}
		}
	}
	return programs
}
