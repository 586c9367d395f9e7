package e2e

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// Typist types commands into bash, in a folder of its own. 10.0.0.N is the test's Nth address. localhost, 127.0.0.1 and
// a command that names no node go to the first. 10.1.0.N is a machine of another cluster, at the address 10N. Each
// node's /var/lib/nodedb, and the disks /mnt/cold and /mnt/backup, are in the folder.
type Typist struct {
	*testing.T
	dir, Prefix string
	Exports     string               // the export commands so far
	nodes       map[string]*exec.Cmd // by N
	starting    []string             // nodes that nobody has waited for yet
}

func NewTypist(t *testing.T, needs ...string) *Typist {
	loopback.Require(t)
	for _, program := range append(needs, "bash", "curl") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	return &Typist{T: t, dir: t.TempDir(), Prefix: NewPrefix(), nodes: map[string]*exec.Cmd{}}
}

func (p *Typist) command(line string) *exec.Cmd {
	first := p.Prefix + ".1"
	here := strings.NewReplacer("10.0.0.", p.Prefix+".", "localhost", first, "127.0.0.1", first,
		"10.1.0.", p.Prefix+".10", "/var/lib/nodedb", "1", "/mnt/cold", p.dir+"/cold", "/mnt/backup", p.dir+"/backup",
		"curl ", "curl --noproxy '*' --fail-with-body ")
	cmd := exec.CommandContext(Deadline(p.T, 5*time.Minute), "bash", "-eo", "pipefail", "-c", here.Replace(p.Exports+line))
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), "HOME="+p.dir, "NODEDB_LISTEN="+first, "PATH="+filepath.Dir(Binary())+":"+os.Getenv("PATH"))
	return cmd
}

// Enter runs commands, which have to succeed, and returns what they printed.
func (p *Typist) Enter(lines ...string) (printed string) {
	p.Helper()
	for _, line := range lines {
		if strings.HasPrefix(line, "nodedb start") && !strings.Contains(line, "--help") {
			p.start(line)
			continue
		}
		p.AwaitStarts()
		switch {
		case strings.HasPrefix(line, "export "):
			p.Exports += line + "\n"
		case strings.Contains(line, "--watch"), strings.Contains(line, "--follow"):
			p.glance(line)
		default:
			out, err := p.command(line).CombinedOutput()
			if err != nil {
				p.Fatalf("%s\n%v\n%s", line, err, out)
			}
			printed += string(out)
		}
	}
	return printed
}

// nodeName is the N of a node's address, or of a data directory nodeN.
var nodeName = regexp.MustCompile(`(?:--listen 10\.[01]\.0\.|--data node)(\d+)`)

// start leaves a node running, with its log in N.log. A node that already has that name is stopped first.
func (p *Typist) start(line string) {
	n := "1"
	if found := nodeName.FindStringSubmatch(line); found != nil {
		n = found[1]
	}
	if running := p.nodes[n]; running != nil {
		p.AwaitStarts()
		_, _ = running.Process.Signal(syscall.SIGTERM), running.Wait()
	}
	line = strings.ReplaceAll(strings.TrimSuffix(line, "&"), "/var/lib/nodedb", n)
	p.Write(n+".log", "")
	cmd := p.command("exec " + line + " >>" + n + ".log 2>&1")
	if err := cmd.Start(); err != nil {
		p.Fatal(err)
	}
	p.nodes[n], p.starting = cmd, append(p.starting, n)
	p.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

func (p *Typist) AwaitStarts() {
	starting := p.starting
	p.starting = nil
	for _, n := range starting {
		p.Until("cat " + n + ".log; grep -q 'node is up' " + n + ".log")
	}
}

// glance runs a command that goes on until it is stopped, and stops it once it has shown something.
func (p *Typist) glance(line string) {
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
}

func (p *Typist) Write(name, content string) {
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o600); err != nil {
		p.Fatal(err)
	}
}

func (p *Typist) Kill(n string) {
	p.AwaitStarts()
	_, _ = p.nodes[n].Process.Kill(), p.nodes[n].Wait()
}

// Until repeats a command until it succeeds.
func (p *Typist) Until(line string) {
	p.Helper()
	Eventually(p.T, func() string {
		out, err := p.command(line).CombinedOutput()
		return Not(err == nil, line+"\n"+string(out))
	})
}

// UntilRing waits until the first node sees so many members up and normal.
func (p *Typist) UntilRing(up int) {
	p.Helper()
	p.Until("nodedb nodetool status >ring; cat ring; test $(grep -c ^UN ring) = " + Itoa(up))
}
