// Package budgettest makes long statements of short patterns, and counts the memory that reading them takes. Only tests
// import it. Start reading at Amplify.
package budgettest

import (
	"hash/crc32"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Mark encloses the parts of a pattern that are repeated. It is no token of CQL or SQL.
const Mark = "«"

// Amplify returns a text of about size bytes, in which each part of the pattern between two Marks is repeated equally
// often. A # in such a part becomes the number of the repetition. In a pattern without Marks, its hash chooses a part, so
// each mutation of a fuzzer tries another.
func Amplify(pattern string, size int) string {
	parts := strings.Split(pattern, Mark)
	if len(parts) == 1 {
		parts = cutByHash(pattern)
	}
	repeated := 0
	for i := 1; i < len(parts); i += 2 {
		repeated += len(parts[i]) + 3*strings.Count(parts[i], "#")
	}
	var text strings.Builder
	for i, part := range parts {
		if i%2 == 0 {
			text.WriteString(part)
			continue
		}
		for n := range max(1, size/max(1, repeated)) {
			if strings.Contains(part, "#") {
				text.WriteString(strings.ReplaceAll(part, "#", strconv.Itoa(n)))
			} else {
				text.WriteString(part)
			}
		}
	}
	return text.String()
}

// Drawn is true for one in 16 of a fuzzer's inputs. It amplifies only those, because that takes milliseconds.
func Drawn(pattern string) bool { return hash(pattern)%16 == 0 }

func hash(text string) int { return int(crc32.ChecksumIEEE([]byte(text)) >> 1) }

// cutByHash cuts a text in three. The middle is a few bytes, or a few words.
func cutByHash(text string) []string {
	draw := hash(text)
	separator := ""
	if draw%3 != 0 {
		separator = " "
	}
	units := strings.SplitAfter(text, separator)
	if len(units) == 0 {
		return nil
	}
	from := (draw >> 8) % len(units)
	to := min(len(units), from+1+(draw>>4)%6)
	return []string{strings.Join(units[:from], ""), strings.Join(units[from:to], ""), strings.Join(units[to:], "")}
}

// Allocated returns the bytes that the process allocates while f runs, garbage included. It ends the process if f has not
// returned after a minute, because nothing can stop a parser.
func Allocated(f func()) int {
	watchdog := time.AfterFunc(time.Minute, func() { panic("an input has taken a minute") })
	defer watchdog.Stop()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// Costly are patterns for which some reader of statements has to take care. They name the table ks.t (k, v).
var Costly = []string{
	"DELETE FROM ks.t WHERE «(«",
	"DELETE FROM ks.t WHERE ) «a.«",
	"DELETE FROM ks.t WHERE ) «a «",
	"DELETE FROM ks.t WHERE ) «d#.a.a « " + strings.Repeat("n", 70),
	"DELETE FROM ks.t WHERE k = «$1«",
	"SELECT \"«\x01«\" FROM ks.t",
	"SELECT ((((((((E'«\\n''«')))))))) FROM",
	"SET «" + strings.Repeat("a", 30) + ".«",
	"WITH «A AS (WITH), «",
	"WITH " + strings.Repeat("a AS (WITH ", 60) + "«A «",
	"SELECT «/*/**/$a$--$a$«",
	"CREATE TABLE ks.n («a b,«",
	"SELECT * FROM ks.t WHERE «k=1 AND «",
	"(SELECT upper(«1,«1))",
	"BEGIN TRANSACTION IF " + strings.Repeat("(", 90) + "«1,«1 = 1",
}

var (
	prefixes = []string{
		"", "SELECT ", "SELECT * FROM ks.t WHERE ", "SELECT * FROM ks.t WHERE k IN (", "SELECT * FROM ", "(SELECT ", "WITH ",
		"EXPLAIN ", "INSERT INTO ks.t (k, v) VALUES (1, ", "INSERT INTO ks.t (", "UPDATE ks.t SET v = ",
		"DELETE FROM ks.t WHERE ", "BEGIN BATCH ", "BEGIN TRANSACTION IF ", "CREATE TABLE ks.n (",
		"CREATE TABLE ks.n (k int PRIMARY KEY) WITH ", "ALTER TABLE ks.t ADD a ", "CREATE ROLE r WITH PASSWORD = ",
		"CREATE FUNCTION ", "DROP TABLE ", "DO $$", "SET ", "EXECUTE q (", "COPY ks.t ",
	}
	fragments = []string{
		"(", ")", "[", "{", "<", ",", ";", ".", "-", "*", "?", "$1", ":a", "::", "'", `"`, "''", "$$", "$a", `\`, "\x01",
		"é", "\n", "\r", "/*", "/**/", "--\n", "//\n", "a", "A", "A ", "9", "1,", "1µs", "0x", "a.", "a#,", "'a' ", "E'\\n' ",
		"NOT ", "CASE ", "CAST(", "list<", "k = 1 AND ", "a# = 1 AND ", "SELECT ", "(SELECT ", "PASSWORD '' ",
	}
)

// Patterns returns Costly, and then fragments that are repeated after the beginnings of statements: all combinations in
// a campaign, and otherwise a sample of quick, or ten times as many in CI.
func Patterns(quick int) []string {
	all := len(prefixes) * len(fragments)
	list := append([]string(nil), Costly...)
	count := min(all, testscale.Count(quick, 10*quick, 50*all))
	for n := range count {
		const stride = 101 // a prime, so that every combination comes once
		i := n * stride % all
		list = append(list, prefixes[i/len(fragments)]+Mark+fragments[i%len(fragments)]+Mark+" (")
	}
	return list
}
