package kinds

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/executable"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var (
	binary = flag.String("binary", "", "the nodedb to test; by default it is built")
	prefix = flag.String("prefix", fmt.Sprintf("127.99.%d", os.Getpid()%256), "the first three numbers of the nodes' addresses")
)

const (
	// wait bounds one command, or one wait for a condition.
	wait = time.Minute
	// superuser exists in every cluster.
	superuser = "boss"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The nodes keep their larger rows in blob files, as they would in large tables.
	if err := os.Setenv("TEST_NODEDB_BLOB_BYTES", "48"); err != nil {
		panic(err)
	}
	if *binary != "" {
		os.Exit(m.Run())
	}
	dir, err := os.MkdirTemp("", "nodedb-kinds-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := 1
	if *binary, err = executable.Build(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func passwordOf(role string) string { return "the password of " + role }

func createRole(role string) string {
	return fmt.Sprintf("CREATE ROLE %s WITH LOGIN = true AND SUPERUSER = %t AND PASSWORD = '%s'",
		role, role == superuser, passwordOf(role))
}

// database is a running cluster that requires logins, and has all its ports open.
type database struct {
	*localcluster.Cluster
	// admin is the superuser's client of the first node.
	admin *client
}

var clustersStarted atomic.Int32

// firstPort returns the first of loopback.BlockSize ports for a new cluster. All clusters share the addresses.
func firstPort() int {
	if loopback.Alone() {
		return loopback.Ports()
	}
	return 20000 + int(clustersStarted.Add(1))*loopback.BlockSize
}

// startDatabase starts a cluster, which is killed when the test ends. own are further flags of its first nodes.
func startDatabase(t *testing.T, nodes int, own ...map[string]string) *database {
	t.Helper()
	must(t, executable.WatchSources())
	scripts := t.TempDir()
	must(t, os.WriteFile(filepath.Join(scripts, "roles.cql"), []byte(createRole(superuser)+";"), 0o600))
	first := firstPort()
	d := &database{Cluster: localcluster.New(localcluster.Options{
		Binary: *binary, Dir: t.TempDir(), Prefix: *prefix,
		Connect: wire.ClientOptions{User: superuser, Password: passwordOf(superuser)},
		Flags: map[string]string{
			"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer", "init-scripts": scripts,
			"purge-interval":        "1s", // also the interval of the retention of series tables
			"span-balance-interval": "1h",
			"reuse-address":         "true", // or a single node would wait for calls from the clusters beside it
		},
		Ports: map[string]int{
			"native_transport_port": first, "http_port": first + 8, "postgres_port": first + 16,
			"storage_port": first + 24, "gossip_port": first + 25,
		},
	}, nodes)}
	for _, n := range d.Nodes {
		n.Flags = map[string]string{"s3-port": strconv.Itoa(first + 40 + n.Index), "dynamodb-port": strconv.Itoa(first + 48 + n.Index)}
	}
	for i, flags := range own {
		maps.Copy(d.Nodes[i].Flags, flags)
	}
	t.Cleanup(func() { d.destroy(t) })
	must(t, d.Start(t.Context()))
	for _, n := range d.Nodes {
		eventually(t, func() error {
			status, err := n.Status(t.Context())
			if err != nil {
				return err
			}
			for _, seen := range status.Nodes {
				if seen.State != "up" {
					return fmt.Errorf("node %d sees a node that is %s", n.Index, seen.State)
				}
			}
			if len(status.Nodes) != nodes {
				return fmt.Errorf("node %d sees %d nodes", n.Index, len(status.Nodes))
			}
			return nil
		})
	}
	d.admin = d.login(t, superuser, 0)
	return d
}

// destroy kills the nodes and deletes their disks.
func (d *database) destroy(t *testing.T) {
	for _, n := range d.Nodes {
		if log, err := os.ReadFile(n.LogFile()); err == nil && t.Failed() {
			t.Logf("log of %s:\n%s", n.CQL(), log[max(0, len(log)-3000):])
		}
		if n.Running() {
			must(t, n.Kill())
		}
		must(t, os.RemoveAll(n.Dir))
	}
}

// createKeyspaces creates those of the fixtures' tables with a suffix. Buckets and item tables all share theirs.
func (d *database) createKeyspaces(t *testing.T, suffix string) {
	t.Helper()
	for _, name := range []string{cqlKeyspace + suffix, bucketKeyspace, itemKeyspace} {
		must(t, d.admin.cql(fmt.Sprintf("CREATE KEYSPACE IF NOT EXISTS %s WITH replication = "+
			"{'class': 'NetworkTopologyStrategy', 'replication_factor': %d}", name, min(3, len(d.Nodes)))))
	}
	must(t, d.admin.sql("CREATE SCHEMA "+sqlSchema+suffix))
}

func (d *database) catalog(t *testing.T) *schema.Catalog {
	t.Helper()
	var stored api.StoredCatalog
	must(t, d.Nodes[0].GetJSON(t.Context(), "/v1/restore/catalog", &stored))
	catalog, err := schema.DecodeCatalog(stored.Catalog)
	must(t, err)
	return catalog
}

// host is the flag of the commands that use the HTTP port.
func (d *database) host() string { return "--host=" + d.Nodes[0].Endpoint("http_port") }

// command prepares a command of nodedb, which logs in as the superuser.
func command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, *binary, args...)
	cmd.Env = os.Environ()
	for _, login := range []string{"NODEDB_", "NODEDB_SOURCE_"} {
		cmd.Env = append(cmd.Env, login+"USERNAME="+superuser, login+"PASSWORD="+passwordOf(superuser))
	}
	return cmd
}

// nodedb runs a command, and returns its output. Exit status 1 counts as a refusal; 2 and 3 report partial work.
func nodedb(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := command(ctx, args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", classify("nodedb "+strings.Join(args, " "), fmt.Errorf("%w\n%s%s", err, &stdout, &stderr),
			cmd.ProcessState.ExitCode() == 1, false)
	}
	return stdout.String() + stderr.String(), nil
}

// run runs commands until one fails.
func run(commands ...[]string) error {
	leftOut := false
	for _, args := range commands {
		out, err := nodedb(args...)
		if err != nil {
			return err
		}
		leftOut = leftOut || args[0] == "restore" && saysRowsLeftOut(out)
	}
	if leftOut {
		return errRowsLeftOut
	}
	return nil
}

func saysRowsLeftOut(output string) bool {
	return strings.Contains(output, "backups do not contain its rows")
}

// withNames returns a command's arguments, followed by the names of tables.
func withNames(tables []*table, args ...string) []string {
	args = slices.Clone(args)
	for _, tb := range tables {
		args = append(args, tb.String())
	}
	return args
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// poll waits until a condition returns nil, and otherwise returns its last error.
func poll(condition func() error) error {
	tick, end := time.NewTicker(100*time.Millisecond), time.After(wait)
	defer tick.Stop()
	for {
		err := condition()
		if err == nil {
			return nil
		}
		select {
		case <-end:
			return fmt.Errorf("after %s: %w", wait, err)
		case <-tick.C:
		}
	}
}

func eventually(t *testing.T, condition func() error) {
	t.Helper()
	must(t, poll(condition))
}
