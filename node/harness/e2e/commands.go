package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/localcluster"
)

// Operate runs a command, which has to end with a status and say something. It gives what matched.
func Operate(t testing.TB, status int, says string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(Deadline(t, time.Minute), Binary(), args...)
	out, _ := cmd.CombinedOutput()
	found := regexp.MustCompile(says).FindIndex(out)
	if got := cmd.ProcessState.ExitCode(); got != status || found == nil {
		t.Fatalf("nodedb %q: status %d, want %d and %q:\n%s", args, got, status, says, out)
	}
	return string(out[found[0]:found[1]])
}

func HostFlag(n *localcluster.Node) string { return "--host=" + HTTPHost(n) }

// StockShop writes all kinds of cells, under column ids that a new table would not have.
func StockShop(t *testing.T, n *localcluster.Node, copies int) {
	c := Dial(t, n)
	Exec(t, c, fmt.Sprintf("CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': %d}", copies),
		"CREATE TYPE shop.place (x int, y text)",
		"CREATE TABLE shop.t (p int, c int, gone int, s text STATIC, m map<int, text>, u frozen<place>, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC) AND comment = 'it''s ours'",
		"ALTER TABLE shop.t ADD a int", "CREATE INDEX ON shop.t (a)",
		"CREATE TABLE shop.n (p int PRIMARY KEY, n counter)", "UPDATE shop.n SET n = n + 5 WHERE p = 1")
	for i := range 60 {
		Exec(t, c, fmt.Sprintf("INSERT INTO shop.t (p, c, gone, s, m, u, a) VALUES (%d, %d, 1, 's', {%[2]d: 'v'}, {x: 1, y: 'y'}, %d) USING TTL %d", i/3, i, i%7, i%2*600_000_000))
	}
	Exec(t, c, "ALTER TABLE shop.t DROP gone", "DELETE FROM shop.t WHERE p = 1", "DELETE FROM shop.t WHERE p = 2 AND c > 6")
}

// Says runs a command, which has to end with a status and to print a text.
func Says(t *testing.T, status int, text string, args ...string) {
	t.Helper()
	out, got := Run(t, nil, args...)
	if t.Logf("nodedb %s\n%s", strings.Join(args, " "), out); got != status || !strings.Contains(out, text) {
		t.Fatalf("status %d, want %d and %q", got, status, text)
	}
}

var ImportSchema = []string{
	"CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
	"CREATE TYPE shop.place (street text, zip int)",
	"CREATE TYPE shop.person (name text, home frozen<place>, tags frozen<set<int>>)",
	`CREATE TABLE shop.every (a int, b text, c timeuuid, d decimal, s1 int static, s2 map<text, int> static, s3 list<int> static,
		ascii1 ascii, bigint1 bigint, blob1 blob, boolean1 boolean, date1 date, decimal1 decimal, double1 double, duration1 duration, float1 float, inet1 inet, int1 int,
		smallint1 smallint, text1 text, time1 time, timestamp1 timestamp, timeuuid1 timeuuid, tinyint1 tinyint, uuid1 uuid, varint1 varint, list1 list<int>, set1 set<text>,
		map1 map<text, double>, place1 place, person1 frozen<person>, frozen1 frozen<map<int, frozen<list<text>>>>, tuple1 tuple<int, text>, vector1 vector<float, 3>,
		"Quoted name" text, PRIMARY KEY ((a, b), c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC) AND comment = 'it''s everything'`,
	"CREATE TABLE shop.short (k int PRIMARY KEY, v text, w int) WITH default_time_to_live = 86400",
	"CREATE TABLE shop.keys (k int, c text, PRIMARY KEY (k, c))",
	"CREATE TABLE shop.hits (k int, c int, n counter, m counter, s counter static, PRIMARY KEY (k, c))",
	"CREATE INDEX every_text ON shop.every (text1)",
}

func WriteFile(t testing.TB, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Repository is the module's root, as seen from a subject's package.
const Repository = "../../../.."

var FencedBlock = regexp.MustCompile("(?ms)^( *)```(\\w*)\n(.*?)\n *```")

// RepairRun runs `nodedb repair` without a terminal.
func RepairRun(t testing.TB, args ...string) (stdout, stderr string, status int) {
	t.Helper()
	cmd := exec.CommandContext(Deadline(t, 2*Wait), Binary(), append([]string{"repair"}, args...)...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// Certificates makes those of a cluster's nodes.
func Certificates(t *testing.T, c *localcluster.Cluster) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := certs.Found(dir); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if err := certs.IssueNode(dir, n.Address); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// Run runs nodedb to its end and gives what it printed and its exit status.
func Run(t testing.TB, env []string, args ...string) (output string, status int) {
	t.Helper()
	cmd := exec.CommandContext(Deadline(t, time.Minute), Binary(), args...)
	cmd.Env = append(os.Environ(), env...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return out.String(), cmd.ProcessState.ExitCode()
}
