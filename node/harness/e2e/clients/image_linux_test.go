package clients

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// image is the container image, as the last stage of the Dockerfile describes it.
type image struct {
	*site
	user                  string
	env, command, healthy []string
}

func newImage(t *testing.T) *image {
	raw, err := os.ReadFile("../../../../Dockerfile")
	im := &image{site: newSite(t)}
	im.oneAddress = true
	im.ok(err)
	line := func(instruction string) string {
		return string(regexp.MustCompile(`(?m)^` + instruction + ` (.*)$`).FindSubmatch(raw)[1])
	}
	list := func(instruction string) (words []string) {
		im.ok(json.Unmarshal([]byte(line(instruction)), &words))
		return words
	}
	im.user, im.env = line("USER"), strings.Fields(line("ENV"))
	im.command, im.healthy = append(list("ENTRYPOINT"), list("CMD")...), list("HEALTHCHECK .* CMD")
	return im
}

// instance is a container of the image: a file tree that outlives its processes, and a network namespace.
type instance struct {
	*image
	number          int
	root, namespace string
	env             []string
}

func (im *image) create(number int, env ...string) *instance {
	c := &instance{image: im, number: number, root: filepath.Join(im.dir, fmt.Sprint("root", number)), env: slices.Concat(im.env, env)}
	if out, err := exec.Command("../../../packaging/rootfs", c.root, e2e.Binary()).CombinedOutput(); err != nil {
		im.Fatalf("%v: %s", err, out)
	}
	return c
}

func (c *instance) put(path, text string) {
	c.ok(os.MkdirAll(filepath.Join(c.root, filepath.Dir(path)), 0o755))
	c.ok(os.WriteFile(filepath.Join(c.root, path), []byte(text), 0o644))
}

// exec prepares a command that sees only the image's files, its variables and what an engine adds, as the image's user.
func (c *instance) exec(command ...string) *exec.Cmd {
	const enter = `hostname "$1" && mkdir -p "$0/proc" "$0/dev" && touch "$0/etc/hosts" "$0/dev/null" && mount -t proc proc "$0/proc" &&
		mount --bind hosts "$0/etc/hosts" && mount --bind /dev/null "$0/dev/null" && shift && exec "$@"`
	chroot, err := exec.LookPath("chroot")
	c.ok(err)
	cmd := exec.Command("nsenter", slices.Concat(
		[]string{"-t", c.namespace, "-n", "unshare", "-mu", "sh", "-c", enter, c.root, fmt.Sprint("nodedb-", c.number-1), "env", "-i"},
		c.env, []string{chroot, "--userspec=" + c.user, c.root}, command)...)
	cmd.Dir = c.dir
	return cmd
}

// start runs the image's command at an address, and returns the name of its log.
func (c *instance) start(ip string) string {
	c.namespace = c.container(c.number, ip)
	log, err := os.Create(filepath.Join(c.dir, fmt.Sprint("log", c.number)))
	c.ok(err)
	cmd := c.exec(c.command...)
	cmd.Stdout, cmd.Stderr = log, log
	c.ok(cmd.Start())
	c.ok(log.Close())
	c.nodes[c.number] = cmd
	return log.Name()
}

func (c *instance) awaitSuccess(command ...string) {
	c.Helper()
	e2e.Eventually(c.T, func() string {
		out, err := c.exec(command...).CombinedOutput()
		return e2e.Not(err == nil, fmt.Sprintf("%q in container %d: %s", command, c.number, out))
	})
}

func (s *site) nameEach(hosts map[string]string) {
	text := "127.0.0.1 localhost\n"
	for name, ip := range hosts {
		text += ip + " " + name + "\n"
	}
	s.write("hosts", text)
}

const imageScript = `CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d};
	CREATE TABLE ks.t (k int PRIMARY KEY); INSERT INTO ks.t (k) VALUES (4242);`

func TestNetworksImage(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	c := newImage(t).create(1)
	c.put("docker-entrypoint-initdb.d/schema.cql", fmt.Sprintf(imageScript, 1))
	c.namespace = c.container(1, "10.9.3.1")
	if out, _ := c.exec(c.command...).CombinedOutput(); !strings.Contains(string(out), "NODEDB_ALLOW_INSECURE") {
		t.Errorf("the image, started without settings: %s", out)
	}
	unset := c.env
	c.env = append(slices.Clone(unset), "NODEDB_ALLOW_INSECURE=true")
	c.start("10.9.1.1")
	c.awaitSuccess(c.healthy...)
	e2e.Operate(t, 0, "4242", "shell", c.cql(1), "-e", "SELECT k FROM ks.t")
	c.awaitSuccess("nodedb", "backup", "/tmp/backup")
	c.ok(c.nodes[1].Process.Signal(syscall.SIGTERM))
	c.ok(c.nodes[1].Wait())
	if c.exec(c.healthy...).Run() == nil {
		t.Error("a stopped node is healthy")
	}

	c.env = append(slices.Clone(unset), "NODEDB_SECURE=true", "NODEDB_REQUIRE_CLIENT_AUTH=true")
	c.start("10.9.2.1")
	c.awaitSuccess(c.healthy...)
	c.awaitSuccess("nodedb", "shell", "-e", "SELECT k FROM ks.t")
	c.killAll()
	c.env = unset
	if out, _ := c.exec(c.command...).CombinedOutput(); !strings.Contains(string(out), "--allow-insecure") {
		t.Errorf("the secure node, started without its settings: %s", out)
	}
}

func TestNetworksCompose(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Command     []string
		}
	}
	im := newImage(t)
	raw, err := os.ReadFile("../../../packaging/compose.yaml")
	im.ok(err)
	im.ok(yaml.Unmarshal(raw, &file))
	keys := im.create(9)
	keys.namespace = im.namespace()
	keys.awaitSuccess(append([]string{"nodedb"}, file.Services["keys"].Command...)...)
	keys.awaitSuccess(append([]string{"nodedb"}, file.Services["keys"].Command...)...) // each up runs it
	keyFile := filepath.Join(keys.root, "data", "ca.key")
	key, err := os.ReadFile(keyFile)
	im.ok(err)
	im.login = []string{"--ca-key", keyFile}
	var all []*instance
	for i := range len(file.Services) - 1 {
		var env []string
		for name, value := range file.Services[fmt.Sprint("node", i+1)].Environment {
			env = append(env, name+"="+strings.Replace(value, "127.0.0.1", gateway, 1)) // where the ports are published here
		}
		all = append(all, im.create(i+1, env...))
		all[i].put("keys/ca.key", string(key))
		all[i].put("docker-entrypoint-initdb.d/schema.cql", fmt.Sprintf(imageScript, 3))
	}
	for subnet := 1; subnet <= 2; subnet++ { // up, down, up
		hosts, ips := map[string]string{}, []string{}
		for _, c := range all {
			ips = append(ips, fmt.Sprintf("10.9.%d.%d", subnet, c.number))
			hosts[fmt.Sprint("node", c.number)] = ips[c.number-1]
			c.start(ips[c.number-1])
			im.nameEach(hosts)
		}
		im.awaitUp(ips...)
		e2e.Operate(t, 0, "4242", "shell", im.cql(2), "--ca-key", keyFile, "-e", "CONSISTENCY ALL; SELECT k FROM ks.t")
		im.killAll()
	}
}

// TestNetworksStatefulSet runs four secure pods with the manifest's variables and commands, and scales the last away.
func TestNetworksStatefulSet(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	im := newImage(t)
	manifest, err := os.ReadFile("../../../packaging/statefulset.yaml")
	im.ok(err)
	command := func(key string) []string {
		return strings.Split(string(regexp.MustCompile(key + `: \{exec: \{command: \[(.*?)\]`).FindSubmatch(manifest)[1]), ", ")
	}
	api := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprint(w, `{"spec": {"replicas": 3}}`)
	}))
	im.ok(api.Listener.Close())
	api.Listener, err = net.Listen("tcp", "192.0.2.100:6443")
	im.ok(err)
	api.StartTLS()
	defer api.Close()
	keys := filepath.Join(im.dir, "certs")
	im.nodedb("cert", "ca", "--dir", keys)
	key, err := os.ReadFile(filepath.Join(keys, "ca.key"))
	im.ok(err)

	// The mock's certificate is for example.com. Packets from the pods reach it through the router.
	hosts, pods := map[string]string{"example.com": "192.0.2.100"}, []*instance{}
	im.shell(fmt.Sprint(os.Getpid()), "ip route add 10.9.0.0/16 via "+gateway)
	for i := 1; i <= 4; i++ {
		ip := fmt.Sprint("10.9.1.", i)
		c := im.create(i, "NODEDB_ADVERTISE="+ip,
			"KUBERNETES_SERVICE_HOST=example.com", "KUBERNETES_SERVICE_PORT=6443", "NODEDB_DRAIN_WAIT=0s")
		for _, found := range regexp.MustCompile(`\{name: (NODEDB_\w+), value: "?(.*?)"?\}`).FindAllStringSubmatch(string(manifest), -1) {
			c.env = append(c.env, found[1]+"="+found[2])
		}
		c.put("etc/nodedb/tls/ca.key", string(key))
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
		for name, text := range map[string]string{"token": "t", "namespace": "default", "ca.crt": string(ca)} {
			c.put("var/run/secrets/kubernetes.io/serviceaccount/"+name, text)
		}
		c.put("docker-entrypoint-initdb.d/schema.cql", fmt.Sprintf(imageScript, 3))
		c.start(ip)
		hosts[fmt.Sprintf("nodedb-%d.nodedb", i-1)], pods = ip, append(pods, c)
		im.nameEach(hosts)
	}
	awaitMembers := func(count int) {
		e2e.Eventually(t, func() string {
			out, _ := pods[0].exec("nodedb", "status", "--json").CombinedOutput()
			states := regexp.MustCompile(`"state": ?"(\w+)"`).FindAllSubmatch(out, -1)
			down := slices.ContainsFunc(states, func(state [][]byte) bool { return string(state[1]) != "up" })
			return e2e.Not(len(states) == count && !down, string(out))
		})
	}
	awaitMembers(4)
	for _, c := range pods {
		c.awaitSuccess(command("livenessProbe")...)
		c.awaitSuccess(command("readinessProbe")...)
	}
	pods[0].awaitSuccess("nodedb", "backup", "/tmp/backup")
	pods[2].awaitSuccess(command("preStop")...) // a restart
	hook := pods[3].exec(command("preStop")...)
	im.ok(hook.Start())
	defer func() { _, _ = hook.Process.Kill(), hook.Wait() }() // as the end of its container does
	awaitMembers(3)
	im.ok(im.nodes[4].Wait())
	pods[0].awaitSuccess("nodedb", "shell", "-e", "CONSISTENCY ALL; SELECT k FROM ks.t")
}
