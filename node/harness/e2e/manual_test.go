package e2e

import (
	"bufio"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/loopback"
)

var wholeManual = flag.Bool("manual", false, "run the pages that start clusters of their own, too; they need openssl and psql")

// elsewhere are the commands of pages that are tests and measurements themselves, need a container engine,
// or have a test of their own; and the demo's, which node/demo plays.
var elsewhere = regexp.MustCompile(`^(docker |kubectl |  --from-|nodedb cert .* nodedb-client|nodedb start --ephemeral|` +
	`go |\.ci/|node/|nodedb@|nodedb bench (limits|growth|volume|compare))`)

// needsNoNode are the commands that connect to no node.
var needsNoNode = regexp.MustCompile(`^nodedb (version|backup (list|verify) [\w ]+)$`)

// pageCommands gives the lines of a page's blocks, and for each block of SQL one that runs it.
func pageCommands(t *testing.T, page string) (all []string) {
	text, err := os.ReadFile("../../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)\n```").FindAllStringSubmatch(string(text), -1) {
		if slices.Contains([]string{"text", "json", "go"}, block[1]) { // output, or a program
			continue
		}
		if block[1] == "sql" {
			all = append(all, "nodedb shell 10.0.0.1 -e 'USE ks; "+strings.ReplaceAll(block[2], "'", `'\''`)+"'")
			continue
		}
		for line := range strings.SplitSeq(block[2], "\n") {
			if line, _, _ = strings.Cut(line, " #"); !elsewhere.MatchString(line) {
				all = append(all, strings.TrimSpace(strings.TrimPrefix(line, "./")))
			}
		}
	}
	return all
}

// typist types commands into a shell in a folder of its own. 10.0.0.N is the test's Nth address.
type typist struct {
	*testing.T
	dir, prefix string
	nodes       map[string]*exec.Cmd // by N
}

func newTypist(t *testing.T) *typist {
	loopback.Require(t)
	t.Setenv("PATH", filepath.Dir(binary)+":"+os.Getenv("PATH"))
	return &typist{t, t.TempDir(), newPrefix(), map[string]*exec.Cmd{}}
}

func (p *typist) command(line string) *exec.Cmd {
	if regexp.MustCompile(`(^|\| )(nodedb|curl|psql) `).MatchString(line) && !strings.Contains(line, "10.0.0.") && !needsNoNode.MatchString(line) {
		p.Fatalf("%s: names none of the test's nodes", line)
	}
	cmd := exec.CommandContext(deadline(p.T, 5*time.Minute), "bash", "-ec", strings.NewReplacer("10.0.0.", p.prefix+".", "curl ", "curl --noproxy '*' --fail-with-body ").Replace(line))
	cmd.Dir = p.dir
	return cmd
}

func (p *typist) try(line string) (failure string) {
	out, err := p.command(line).CombinedOutput()
	return not(err == nil, line+"\n"+string(out))
}

// enter runs commands, which have to succeed. A node is left running, in a folder N; what goes on until it is stopped is stopped once it has shown something.
func (p *typist) enter(lines ...string) {
	p.Helper()
	for _, line := range lines {
		switch {
		case strings.HasPrefix(line, "nodedb start"):
			n := regexp.MustCompile(`--listen 10\.0\.0\.(\d+)`).FindStringSubmatch(line)[1]
			p.nodes[n] = p.command("mkdir -p " + n + "; cd " + n + "; exec " + line + " >log 2>&1")
			if err := p.nodes[n].Start(); err != nil {
				p.Fatal(err)
			}
			p.Cleanup(func() { p.kill(n) })
		case strings.Contains(line, "--watch"), strings.Contains(line, "--follow"):
			cmd := p.command("exec " + line + " 2>&1")
			out, _ := cmd.StdoutPipe()
			if err := cmd.Start(); err != nil {
				p.Fatal(err)
			}
			first, _ := bufio.NewReader(out).ReadString('\n')
			_ = cmd.Process.Signal(syscall.SIGTERM) // SIGINT is ignored where a shell runs the tests in the background
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() > 0 || first == "" || strings.HasPrefix(first, "nodedb:") {
				p.Fatal(line, ": ", first, err)
			}
		default:
			if failure := p.try(line); failure != "" {
				p.Fatal(failure)
			}
		}
	}
}

func (p *typist) kill(n string) { _, _ = p.nodes[n].Process.Kill(), p.nodes[n].Wait() }

func (p *typist) until(line string) { eventually(p.T, func() string { return p.try(line) }) }

func (p *typist) untilUp(n string) { p.until("cat " + n + "/log; grep -q 'node is up' " + n + "/log") }

// untilRing waits until the first node sees so many members up.
func (p *typist) untilRing(up int) {
	p.until("nodedb nodetool -h 10.0.0.1 status >ring; cat ring; test $(grep -c ^UN ring) = " + itoa(up))
}

// furnish makes the tables and files that the pages take for granted.
func (p *typist) furnish() {
	for _, ks := range []string{"ks", "shop", "nyc"} {
		p.enter(`nodedb shell 10.0.0.1 -e "CREATE KEYSPACE ` + ks + ` WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"`)
	}
	p.enter(`nodedb shell 10.0.0.1 -e "CREATE TABLE ks.t (id int PRIMARY KEY); CREATE TABLE shop.people (id int PRIMARY KEY, name text, born date);
		CREATE TABLE shop.sales (day date PRIMARY KEY, n int); CREATE TABLE nyc.airlines (carrier text PRIMARY KEY, name text);
		CREATE TABLE nyc.flights (carrier text PRIMARY KEY, origin text, dest text, dep_delay int, air_time int); INSERT INTO shop.people (id, name) VALUES (1, 'ann')"`,
		`printf 'id,name,born\n2,bo,1990-01-31\n' >people.csv; printf 'day,n\n01/02/2020,3\n' | gzip | tee jan.csv.gz >feb.csv.gz`, "nodedb unload people.xlsx --table shop.people 10.0.0.1")
}

func TestManualOfQueries(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	p := newTypist(t)
	p.enter("nodedb start --listen 10.0.0.1")
	p.untilUp("1")
	p.furnish()
	here := strings.NewReplacer(`mysql -B -e "SELECT * FROM people" shop`, `tr , '\t' <people.csv`, "--escape backslash", "--escape backslash 10.0.0.1")
	for _, page := range []string{"MODELLING", "TABLES", "VIEWS", "FUNCTIONS", "sql/README",
		"server/httpapi/README", "client/load/FILES"} {
		for _, line := range pageCommands(t, "query/"+page+".md") {
			p.enter(here.Replace(line))
		}
	}
}

func ofWholeManual(t *testing.T) *typist {
	if !*wholeManual {
		t.Skip("needs -manual")
	}
	return newTypist(t)
}

func TestManualOfPostgres(t *testing.T) {
	p := ofWholeManual(t)
	lines := pageCommands(t, "docs/developing/postgresql-clients.md")
	p.enter(lines[0] + " --listen 10.0.0.1")
	p.untilUp("1")
	p.furnish()
	for _, line := range lines[1:] {
		p.enter(strings.ReplaceAll(line, "127.0.0.1", "10.0.0.1"))
	}
}

func TestManualOfSecurity(t *testing.T) {
	p, started := ofWholeManual(t), 0
	for _, line := range pageCommands(t, "docs/operating/security.md") {
		line = strings.ReplaceAll(line, "/etc/nodedb", p.dir)
		switch {
		case strings.Contains(line, "--join"):
			p.until("grep 'the password' 1/log")
			p.enter("mkdir -p 2/d/tls; cp 1/d/tls/ca.* 2/d/tls; cp 1/d/tls/ca.pem .")
		case strings.Contains(line, "-u admin"):
			line = "export NODEDB_PASSWORD=$(sed -n 's/.*, the password //p' 1/log); " + line
			p.enter(`NODEDB_PASSWORD=$(sed -n 's/.*, the password //p' 1/log) nodedb shell 10.0.0.1 --tls-ca ca.pem -u admin -e "CREATE KEYSPACE ks` + simpleRF3 + `"`)
		case strings.HasPrefix(line, "nodedb cert"):
			line += "; mkdir 3; cp certs/ca.pem certs/10.0.0.3.* 3"
		case strings.HasSuffix(line, "…"):
			self := "10.0.0." + itoa(started+1)
			line = strings.NewReplacer("10.0.0.1", self, "…", "--listen "+self).Replace(line)
		}
		if p.enter(line); strings.HasPrefix(line, "nodedb start") {
			started++
			p.untilUp(itoa(started))
		}
	}
}

func TestManualOfReadme(t *testing.T) {
	p := ofWholeManual(t)
	source := startCluster(t, 1).Nodes[0]
	exec1(t, dial(t, source), "CREATE KEYSPACE old WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE old.t (id int PRIMARY KEY)")
	here := strings.NewReplacer("/var/lib/nodedb", "data", "10.1.0.5", source.Address, "insert,read,a", "insert,read,a --seconds 0.2 --warm 0 --rows 100",
		"10.0.0.1 …", "10.0.0.1 --listen 10.0.0.4", "--replace 10.0.0.3 …", "--replace 10.0.0.4 --listen 10.0.0.5", "remove 10.0.0.3", "remove 10.0.0.5",
		"recover 10.0.0.1", "recover 10.0.0.1 --yes", "--weight 2 …", "--weight 2 --listen 10.0.0.6 --join 10.0.0.1")
	before := map[string]func(){ // what has happened when a command is called for
		"start --join 10.0.0.1 …": func() { p.untilRing(3) },
		"decommission":            func() { p.untilRing(4) },
		"--replace":               func() { p.kill("4"); p.untilRing(2) },
		"remove":                  func() { p.untilRing(3); p.kill("5"); p.untilRing(2) },
		"recover": func() {
			p.until("nodedb status 10.0.0.1 >ring; ! grep -F 10.0.0.5 ring")
			p.enter("nodedb start --listen 10.0.0.7 --join 10.0.0.1")
			p.untilRing(3)
			p.kill("2")
			p.kill("7")
			p.untilRing(1)
		},
		"ring show": func() {
			p.untilRing(2)
			p.enter("rm -r 2", "nodedb start --listen 10.0.0.2 --join 10.0.0.1")
			p.untilRing(3)
			p.furnish()
			p.enter(`nodedb shell 10.0.0.1 -e "CREATE TABLE ks.people LIKE shop.people"`)
		},
	}
	for _, line := range pageCommands(t, "README.md") {
		for words, happen := range before {
			if strings.Contains(line, words) {
				happen()
			}
		}
		t.Log(line)
		p.enter(here.Replace(line))
	}
}
