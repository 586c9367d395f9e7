package soak

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	pollEvery = time.Second
	// downtime is how long a killed node stays down.
	downtime = 20 * time.Second
	// damageCandidates is the number of the largest SSTables among which the seed chooses.
	damageCandidates = 3
)

// faults starts, kills and damages the nodes. One goroutine uses it.
type faults struct {
	cluster  *localcluster.Cluster
	running  []*localcluster.Node // the nodes that should be running now
	patience time.Duration        // how long a recovery or a command may take
	random   *rand.Rand
	note     func(format string, args ...any)
}

// A fault is one event of a cycle.
type fault struct {
	name   string
	node   *localcluster.Node
	inject func(context.Context, *localcluster.Node) error
}

// cycle returns the faults that every cycle has. They end with the three nodes that they began with. Node 1 is spared,
// so that a leak of memory adds up there. Node 2 keeps its data directory, so that the remains of faults add up there.
func (f *faults) cycle() []fault {
	nodes := f.cluster.Nodes
	return []fault{
		{"kill", nodes[1], f.killAndRestart},
		{"damage", nodes[1], f.damage},
		{"add", nodes[3], f.add},
		{"decommission", nodes[2], f.decommission},
		{"add", nodes[2], f.add},
		{"kill and remove", nodes[3], f.killAndRemove},
	}
}

func dataOf(n *localcluster.Node) string { return filepath.Join(n.Dir, "data") }

func httpOf(n *localcluster.Node) string { return n.Endpoint("http_port") }

func adminOf(n *localcluster.Node) remote.Node {
	return remote.New(httpOf(n), n.Port("http_port"), credentials.Me{}, http.DefaultClient)
}

func (f *faults) launch(n *localcluster.Node) error {
	f.running = append(f.running, n)
	return n.Launch()
}

func (f *faults) expectExit(n *localcluster.Node) {
	f.running = slices.DeleteFunc(f.running, func(other *localcluster.Node) bool { return other == n })
}

func (f *faults) killAndRestart(ctx context.Context, n *localcluster.Node) error {
	f.expectExit(n)
	if err := errors.Join(n.Kill(), clock.Sleep(ctx, downtime)); err != nil {
		return err
	}
	return f.launch(n)
}

// damage flips a bit in an SSTable, and waits until the node has found that by itself. It takes another file if the
// node deletes the first without reading it. If that happens for a third of the patience, a scrub follows each flip at once.
func (f *faults) damage(ctx context.Context, n *localcluster.Node) error {
	const incidents = "nodedb_damage_recent_incidents"
	before, err := scrape(ctx, n)
	if err != nil {
		return err
	}
	choice, at := f.random.IntN(damageCandidates), f.random.Float64()/2 // the first half of a file has rows
	var path string
	var lastSeen time.Time
	began := time.Now()
	return f.await(ctx, func(ctx context.Context) error {
		now, err := scrape(ctx, n)
		if err != nil || now[incidents] > before[incidents] {
			return err
		}
		if _, err := os.Stat(path); err == nil {
			lastSeen = time.Now()
		} else if time.Since(lastSeen) > shortDay/4 {
			files, err := n.SSTables(ctx)
			if err != nil {
				return err
			}
			path, lastSeen = files[choice%len(files)], time.Now()
			f.note("flipping a bit in %s", path)
			if err := disk.FlipBit(disk.Real(), path, at); err != nil {
				return err
			}
			if time.Since(began) > f.patience/3 {
				_, _ = n.Scrub(ctx) // the node may restart to heal what the scrub finds
			}
		}
		return fmt.Errorf("the damage in %s is not healed", path)
	})
}

func (f *faults) add(_ context.Context, n *localcluster.Node) error { return f.launch(n) }

func (f *faults) decommission(ctx context.Context, n *localcluster.Node) error {
	f.expectExit(n)
	if err := f.command(ctx, "decommission", "--host", httpOf(n)); err != nil {
		return err
	}
	return f.await(ctx, func(context.Context) error {
		if n.Running() {
			return errors.New("the decommissioned node is still running")
		}
		return os.RemoveAll(dataOf(n))
	})
}

func (f *faults) killAndRemove(ctx context.Context, n *localcluster.Node) error {
	f.expectExit(n)
	if err := errors.Join(n.Kill(), os.RemoveAll(dataOf(n))); err != nil {
		return err
	}
	first := f.cluster.Nodes[0]
	err := f.await(ctx, func(ctx context.Context) error {
		status, err := first.Status(ctx)
		for i := range status.Nodes {
			if m := &status.Nodes[i]; m.Address == n.Address && m.State != "down" {
				return errors.New("the killed node is not reported as down")
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return f.command(ctx, "remove", "--host", httpOf(first), n.Address)
}

// healthy returns nil if the running nodes are the only members, see each other as up, and have nothing left to heal.
func (f *faults) healthy(ctx context.Context) error {
	for _, n := range f.running {
		status, err := n.Status(ctx)
		if err != nil {
			return err
		}
		for i := range status.Nodes {
			if m := &status.Nodes[i]; m.State != "up" || m.Tokens == 0 {
				return fmt.Errorf("node %d reports %s as %s, with %d tokens", n.Index, m.Address, m.State, m.Tokens)
			}
		}
		if len(status.Nodes) != len(f.running) {
			return fmt.Errorf("node %d reports %d members instead of %d", n.Index, len(status.Nodes), len(f.running))
		}
		metrics, err := scrape(ctx, n)
		if err != nil {
			return err
		}
		for _, name := range []string{"nodedb_damage_unhealed_files", "nodedb_damage_rebuilding_ranges",
			"nodedb_damage_rechecking_tables", "nodedb_damage_violating_rows", "nodedb_nodes_absent"} {
			if metrics[name] > 0 {
				return fmt.Errorf("%s is %g on node %d", name, metrics[name], n.Index)
			}
		}
	}
	return nil
}

// await polls until a condition returns nil. It fails if a node exits, or when patience has passed.
func (f *faults) await(ctx context.Context, condition func(context.Context) error) error {
	for began := time.Now(); ; {
		for _, n := range f.running {
			if !n.Running() {
				return fmt.Errorf("node %d has exited by itself; see %s", n.Index, n.LogFile())
			}
		}
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := condition(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if time.Since(began) > f.patience {
			return fmt.Errorf("after %s: %w", f.patience, err)
		}
		if err := clock.Sleep(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// stop kills all nodes.
func (f *faults) stop() {
	f.running = nil
	for _, n := range f.cluster.Nodes {
		_ = n.Kill() // it fails for a node that is not running
	}
}

// command runs a command of nodedb, without the login and TLS settings in the user's home directory. Any goroutine may
// call it.
func (f *faults) command(ctx context.Context, args ...string) error {
	return f.commandWithInput(ctx, nil, args...)
}

func (f *faults) commandWithInput(ctx context.Context, input io.Reader, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, f.patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, f.cluster.Binary, args...)
	cmd.Env = append(os.Environ(), "HOME="+f.cluster.Dir, "TMPDIR="+f.cluster.Dir)
	cmd.Stdin = input
	out, err := cmd.CombinedOutput()
	if err != nil {
		text := strings.Join(strings.Fields(string(out)), " ")
		return fmt.Errorf("nodedb %s: %w: %s", args[0], errors.Join(ctx.Err(), err), text)
	}
	return nil
}
