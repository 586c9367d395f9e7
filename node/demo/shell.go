package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mattn/go-isatty"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/client/shell"
)

// actionTimeout bounds one command of the demo's shell.
const actionTimeout = time.Minute

// shell opens a shell on the nodes, with commands that act on them.
func (d *demo) shell(ctx context.Context) error {
	code := shell.Run(ctx, shell.Options{
		Hosts: d.hosts(), Keyspace: Keyspace, Stdin: d.Stdin, Stdout: d.Stdout, Stderr: d.Stderr,
		StdinTerminal: isTerminal(d.Stdin), StdoutTerminal: isTerminal(d.Stdout), StderrTerminal: isTerminal(d.Stderr),
		NoColor: os.Getenv("NO_COLOR") != "", Banner: d.banner(),
		Commands: d.commands(),
	})
	if code != shell.ExitDone {
		return fmt.Errorf("the shell exited with status %d", code)
	}
	return nil
}

func (d *demo) commands() []shell.Command {
	args, what := "N", "node N"
	if d.Datacenters > 1 {
		args, what = "N|DC", "node N, or datacenter east or west,"
	}
	list := []shell.Command{
		{Name: `\kill`, Args: args, Help: "kill " + what + " with SIGKILL", Run: d.killCommand, Hosts: d.hosts},
		{Name: `\start`, Args: args, Help: "restart " + strings.TrimSuffix(what, ","), Run: d.startCommand, Hosts: d.hosts},
		{Name: `\add`, Args: "[COUNT]", Help: "add nodes to the cluster", Run: d.addCommand, Hosts: d.hosts},
		{Name: `\decommission`, Args: "N", Help: "stream node N's data to the others and remove it", Run: d.leaveCommand, Hosts: d.hosts},
		{Name: `\replace`, Args: "N", Help: "kill node N and replace it with a new node", Run: d.replaceCommand, Hosts: d.hosts},
		{Name: `\status`, Help: "show the state of all nodes", Run: d.statusCommand},
	}
	if d.Datacenters > 1 {
		list = append(list, shell.Command{
			Name: `\failover`, Args: "[FLAGS]", Help: "go on without the datacenter that is down", Run: d.failoverCommand,
		})
	}
	return list
}

func isTerminal(stream any) bool {
	f, ok := stream.(interface{ Fd() uintptr })
	return ok && isatty.IsTerminal(f.Fd())
}

// The banner's queries.
const (
	sampleLookup = `SELECT flight, dest, dep_delay FROM flights
  WHERE origin = 'JFK' AND day = '2013-07-04' LIMIT 5;`
	sampleJoin = `SELECT a.name, count(*) AS flights, round(avg(f.dep_delay), 1) AS delay
  FROM flights f JOIN airlines a USING (carrier)
  GROUP BY a.name ORDER BY delay DESC LIMIT 5;`
)

// banner fits 80 columns.
func (d *demo) banner() string {
	return fmt.Sprintf(`
The keyspace nyc has every flight that left New York City in 2013.
Web console: %s
  Under Query, click Chart beside the series table weather to see the year.
PostgreSQL port: %s

Read one partition with CQL, or join two tables with SQL:
  %s

  %s

%s
`, d.cluster.Nodes[0].URL("/"), d.psqlCommand(), sampleLookup, sampleJoin, d.commandsToTry())
}

func (d *demo) commandsToTry() string {
	const others = `\status shows the nodes, \d the tables, \? all commands. \q stops the demo.`
	if d.Datacenters > 1 {
		return datacentersToTry + "\n" + others
	}
	if d.Nodes < 2 {
		return `\add 2 adds two nodes.` + "\n" + others
	}
	return `\kill 2 kills a node: run the query again, and the answer is the same.
\start 2 restarts it, and it catches up. \add 2 adds two nodes.
` + others
}

// hosts are the running nodes' CQL addresses.
func (d *demo) hosts() []string {
	var out []string
	for _, n := range d.cluster.Nodes {
		if n.Running() {
			out = append(out, n.CQL())
		}
	}
	return out
}

// numbered reads a command's node number.
func (d *demo) numbered(command string, args []string) (int, error) {
	if len(args) == 1 {
		if i, err := strconv.Atoi(args[0]); err == nil && i >= 1 && i <= len(d.cluster.Nodes) {
			return i, nil
		}
	}
	return 0, fmt.Errorf("%s requires a node number from 1 to %d", command, len(d.cluster.Nodes))
}

// targets reads the argument of \kill and \start. Of a datacenter it returns the nodes that are running, or the others.
func (d *demo) targets(command string, args []string, running bool) ([]*localcluster.Node, error) {
	if d.Datacenters > 1 && len(args) == 1 && slices.Contains(datacenterNames, args[0]) {
		nodes := slices.DeleteFunc(d.nodesOf(args[0]), func(n *localcluster.Node) bool { return n.Running() != running })
		switch {
		case len(nodes) > 0:
			return nodes, nil
		case running:
			return nil, fmt.Errorf("no node of %s is running", args[0])
		}
		return nil, fmt.Errorf("all nodes of %s are running already", args[0])
	}
	i, err := d.numbered(command, args)
	switch {
	case err == nil:
		return d.cluster.Nodes[i-1 : i], nil
	case d.Datacenters > 1:
		return nil, fmt.Errorf("%w, or %s", err, strings.Join(datacenterNames, " or "))
	}
	return nil, err
}

func (d *demo) killCommand(_ context.Context, out io.Writer, args []string) error {
	nodes, err := d.targets(`\kill`, args, true)
	if err != nil {
		return err
	}
	if len(d.hosts()) == len(nodes) && nodes[0].Running() {
		return errors.New(`cannot kill the last running node: \start or \add another node first`)
	}
	for _, n := range nodes {
		if err := n.Kill(); err != nil {
			return err
		}
		_, _ = fmt.Fprintf(out, "node %d (%s) was killed with SIGKILL\n", n.Index, n.Address)
	}
	return nil
}

func (d *demo) startCommand(ctx context.Context, out io.Writer, args []string) error {
	nodes, err := d.targets(`\start`, args, false)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	begun := time.Now()
	for _, n := range nodes {
		if err := n.Launch(); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
		_, _ = fmt.Fprintf(out, "node %d (%s) restarted in %s\n", n.Index, n.Address, since(begun))
	}
	return nil
}

func (d *demo) addCommand(ctx context.Context, out io.Writer, args []string) error {
	more := 1
	if len(args) > 0 {
		var err error
		if more, err = strconv.Atoi(args[0]); err != nil || len(args) > 1 || more < 1 {
			return errors.New(`usage: \add [COUNT], where COUNT is 1 or more`)
		}
	}
	if len(d.cluster.Nodes)+more > maxNodes {
		return fmt.Errorf("cannot add %d nodes: the demo has started %d, and its limit is %d", more, len(d.cluster.Nodes), maxNodes)
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	begun := time.Now()
	var added []*localcluster.Node
	for range more {
		n := d.planNode()
		if err := n.Launch(); err != nil {
			return err
		}
		added = append(added, n)
	}
	for _, n := range added {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
		_, _ = fmt.Fprintf(out, "node %d (%s) started in %s and is joining; \\status shows its progress\n",
			n.Index, n.Address, since(begun))
	}
	return nil
}

// leaveCommand has a node leave, and waits until it has.
func (d *demo) leaveCommand(ctx context.Context, out io.Writer, args []string) error {
	i, err := d.numbered(`\decommission`, args)
	if err != nil {
		return err
	}
	n, begun := d.cluster.Nodes[i-1], time.Now()
	if !n.Running() {
		return fmt.Errorf("cannot decommission node %d because it is not running: \\start it or \\replace it", i)
	}
	if err := n.PostJSON(ctx, "/v1/ring/"+n.Address+"/decommission", &api.Status{}); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "node %d (%s) is streaming its data to the other nodes\n", i, n.Address)
	select {
	case <-n.Exited():
		d.retired = append(d.retired, n)
		_, _ = fmt.Fprintf(out, "node %d was decommissioned in %s\n", i, since(begun))
		return nil
	case <-ctx.Done():
		return errors.New("stopped waiting, but the decommission continues; \\status shows its progress")
	}
}

// replaceCommand takes a node away for good, and puts a new one in its place.
func (d *demo) replaceCommand(ctx context.Context, out io.Writer, args []string) error {
	i, err := d.numbered(`\replace`, args)
	if err != nil {
		return err
	}
	old := d.cluster.Nodes[i-1]
	if old.Running() {
		if err := d.killCommand(ctx, out, args); err != nil {
			return err
		}
	}
	n, err := d.replace(ctx, old)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "node %d (%s) is replacing node %d; \\status shows its progress\n", n.Index, n.Address, i)
	return nil
}

// replace starts a new node in the place of one that is gone.
func (d *demo) replace(ctx context.Context, old *localcluster.Node) (*localcluster.Node, error) {
	n := d.cluster.Plan()
	n.Flags = map[string]string{"replace": old.Address}
	if name := old.Flags[datacenterFlag]; name != "" {
		n.Flags[datacenterFlag] = name
	}
	d.retired = append(d.retired, old)
	return n, n.Start(ctx)
}

func (d *demo) statusCommand(ctx context.Context, out io.Writer, _ []string) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	for _, n := range d.cluster.Nodes {
		if !n.Running() {
			continue
		}
		s, err := n.Status(ctx)
		if err != nil {
			return err
		}
		api.PrintStatusWithin(out, &s, api.StatusWidthOf(d.Stdout), api.Summary)
		return nil
	}
	return errors.New(`no node is running: \start one`)
}
