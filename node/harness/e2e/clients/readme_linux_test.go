package clients

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// readmeLoad continues the README's program. It writes and reads without retries until its input ends, and prints a line
// after each hundred rows.
const readmeLoad = `
import select, sys
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import SimpleStatement

def run(text, *values):
    return session.execute(SimpleStatement(text, consistency_level=4, retry_policy=FallthroughRetryPolicy()), values)

run("CREATE KEYSPACE ks")
run("CREATE TABLE ks.t (k int PRIMARY KEY)")
k = 0
while not select.select([sys.stdin], [], [], 0.01)[0]:
    k += 1
    run("INSERT INTO ks.t (k) VALUES (%s)", k)
    assert run("SELECT k FROM ks.t WHERE k = %s", k).one().k == k
    if k % 100 == 0:
        print(k, "rows", flush=True)
`

// newcomer types the README's commands on a workstation, and on machines that get nothing but the CA key.
type newcomer struct{ *site }

func (n *newcomer) command(dir string, words ...string) *exec.Cmd {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"HOME=" + dir, "PATH=" + filepath.Dir(e2e.Binary()) + ":" + os.Getenv("PATH")}
	return cmd
}

func (n *newcomer) enter(line string) string {
	n.Helper()
	out, err := n.command(n.dir, "sh", "-c", line).CombinedOutput()
	if err != nil {
		n.Fatalf("%s: %v: %s", line, err, out)
	}
	return string(out)
}

func (n *newcomer) copyKey(i int) {
	n.enter(fmt.Sprintf("mkdir -p machine%d/certs && cp certs/ca.key machine%[1]d/certs/", i))
}

// start runs a line on a new machine, whose address ends in i.
func (n *newcomer) start(i int, line string) {
	n.copyKey(i)
	line = fmt.Sprintf("exec %s >../log%d 2>&1", strings.Replace(line, "/var/lib/nodedb", "data", 1), i)
	n.nodes[i] = n.command(filepath.Join(n.dir, fmt.Sprint("machine", i)),
		"nsenter", "-t", n.container(i, fmt.Sprint("10.9.1.", i)), "-n", "sh", "-c", line)
	n.ok(n.nodes[i].Start())
}

// awaitLogs waits until each node has logged a text so many times.
func (n *newcomer) awaitLogs(text string, count int) {
	for i := range n.nodes {
		e2e.Eventually(n.T, func() string {
			log, _ := os.ReadFile(filepath.Join(n.dir, fmt.Sprint("log", i)))
			return e2e.Not(strings.Count(string(log), text) >= count, fmt.Sprintf("node %d lacks %q", i, text))
		})
	}
}

// Five commands of the README and its program lead to three secured machines, a Python client and the console. The client
// then loses no request while the CA key is replaced and a machine is added.
func TestNetworksFromTheReadme(t *testing.T) {
	if *networksFlag && os.Getenv(e2e.InNamespace) == "" {
		clientNamed("python").prepare(t, false)
	}
	if !inOwnNetwork(t) {
		return
	}
	n := &newcomer{site: newSite(t)}
	n.shell(fmt.Sprint(os.Getpid()), "ip route add 10.9.0.0/16 via "+gateway)
	readme, err := os.ReadFile("../../../../README.md")
	n.ok(err)
	_, text, _ := strings.Cut(strings.ReplaceAll(string(readme), "10.0.0.", "10.9.1."), "## Run it on three machines")
	text, program, _ := strings.Cut(text, "```python\n")
	program, _, _ = strings.Cut(program, "```")
	lines := regexp.MustCompile(`(?m)^nodedb (cert|start|shell) .*`).FindAllString(text, -1)
	if len(lines) != 5 {
		t.Fatalf("the README has the commands %q", lines)
	}
	n.enter(lines[0])
	for i, line := range lines[1:4] {
		n.start(5+i, line)
	}
	n.awaitLogs("node is up", 1)
	n.enter(lines[4])
	n.enter(`curl -sf --cacert certs/ca.pem -A Mozilla/5.0 https://10.9.1.5:8181/ | grep -i '<html'`)
	n.enter(`curl -sf --cacert certs/ca.pem -u 'admin:choose a long one' https://10.9.1.6:8181/v1/ring`)
	n.enter(`curl -s --cacert certs/ca.pem https://10.9.1.7:8181/v1/ring | grep 'authentication is required'`)

	python := n.command(n.dir, filepath.Join(clientNamed("python").dir(t), "venv/bin/python"), "-c", program+readmeLoad)
	python.Stderr = os.Stderr
	input, err := python.StdinPipe()
	n.ok(err)
	output, err := python.StdoutPipe()
	n.ok(err)
	n.ok(python.Start())
	progress := bufio.NewReader(output)
	more := func() {
		line, err := progress.ReadString('\n')
		n.ok(err)
		t.Log(line)
	}
	more() // the README's own line
	more()
	n.start(8, strings.Replace(lines[1], "--listen 10.9.1.5", "--listen 10.9.1.8", 1))
	n.awaitLogs("node is up", 1)
	for step, line := range []string{"nodedb cert rotate", "nodedb cert rotate --finish"} {
		more()
		n.enter(line)
		for i := range n.nodes {
			n.copyKey(i)
		}
		n.awaitLogs("a new certificate is in use", step+1)
	}
	e2e.Eventually(t, func() string {
		ring := n.enter("nodedb nodetool -h 10.9.1.8 status --ca-key certs/ca.key")
		return e2e.Not(strings.Count(ring, "\nUN ") == 4, ring)
	})
	more()
	n.ok(input.Close())
	rest, _ := io.ReadAll(progress) // Wait reports a failure
	t.Logf("%s", rest)
	n.ok(python.Wait())
}

// The nodes of an open cluster on network addresses upgrade one by one with allow_insecure, with which the last release
// starts too. Without it, the first node refuses, and its data directory stays as it was.
func TestNetworksAnOpenClusterUpgrades(t *testing.T) {
	if !*networksFlag || *upgradeFrom == "" {
		t.Skip("run it with -networks and -upgrade-from")
	}
	if os.Getenv(e2e.InNamespace) == "" {
		e2e.NeedsFirewall(t)
		e2e.RunInNamespace(t, "-networks", "-upgrade-from="+*upgradeFrom)
		return
	}
	n := &newcomer{newSite(t)}
	line := func(i int) string {
		return fmt.Sprintf(" start --listen 10.8.0.%d --data data%[1]d --join 10.8.0.1,10.8.0.2,10.8.0.3 --hold-upgrade true ", i)
	}
	start := func(i int, binary, flags string) {
		n.nodes[i] = n.command(n.dir, "sh", "-c", fmt.Sprintf("exec %s%s%s >log%d 2>&1", binary, line(i), flags, i))
		n.ok(n.nodes[i].Start())
	}
	stop := func(i int) {
		n.ok(errors.Join(n.nodes[i].Process.Signal(syscall.SIGTERM), n.nodes[i].Wait(), os.Remove(filepath.Join(n.dir, fmt.Sprint("log", i)))))
	}
	awaitRing := func() {
		n.awaitLogs("node is up", 1)
		for i := range n.nodes {
			e2e.Eventually(t, func() string {
				ring := n.enter(fmt.Sprintf("nodedb nodetool -h 10.8.0.%d status", i))
				return e2e.Not(strings.Count(ring, "\nUN ") == 3, ring)
			})
		}
	}
	for i := 1; i <= 3; i++ {
		n.enter(fmt.Sprintf("ip addr add 10.8.0.%d/32 dev lo", i))
		start(i, *upgradeFrom, "")
	}
	awaitRing()
	n.enter(`nodedb shell 10.8.0.1 -e "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY);
		CONSISTENCY ALL; INSERT INTO ks.t (k) VALUES (4242)"`)

	stop(1)
	const list = `find data1 -printf '%p %m %s %T@\n' | sort`
	before := n.enter(list)
	if out := n.enter("nodedb" + line(1) + "; test $? = 64"); !strings.Contains(out, "--allow-insecure") || n.enter(list) != before {
		t.Errorf("the data directory has changed, or the refusal is %q", out)
	}
	start(1, *upgradeFrom, "--allow-insecure")
	for i := 1; i <= 3; i++ {
		awaitRing()
		stop(i)
		n.enter(fmt.Sprintf(`nodedb shell 10.8.0.%d -e "CONSISTENCY QUORUM; SELECT k FROM ks.t" | grep 4242`, i%3+1))
		start(i, "nodedb", "--allow-insecure")
	}
	awaitRing()
	n.enter(`nodedb upgrade finish --host 10.8.0.1 && nodedb shell 10.8.0.1 -e "CONSISTENCY ALL; SELECT k FROM ks.t" | grep 4242`)
}
