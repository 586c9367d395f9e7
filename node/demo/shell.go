package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/mattn/go-isatty"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/cluster"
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
		Commands: []shell.Command{
			{Name: `\kill`, Args: "N", Help: "kill -9 node N", Run: d.killCommand, Hosts: d.hosts},
			{Name: `\start`, Args: "N", Help: "start node N again", Run: d.startCommand, Hosts: d.hosts},
			{Name: `\add`, Args: "[HOW MANY]", Help: "start one more node, or several; they join and take their share", Run: d.addCommand, Hosts: d.hosts},
			{Name: `\decommission`, Args: "N", Help: "node N hands its data over and leaves", Run: d.leaveCommand, Hosts: d.hosts},
			{Name: `\replace`, Args: "N", Help: "node N is gone for good; a new one takes its place", Run: d.replaceCommand, Hosts: d.hosts},
			{Name: `\status`, Help: "the ring as a running node sees it", Run: d.statusCommand},
		},
	})
	if code != shell.ExitDone {
		return fmt.Errorf("the shell ended with status %d", code)
	}
	return nil
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

func (d *demo) banner() string {
	return fmt.Sprintf(`
%d nodes at %s hold a year of flights, three copies of everything. Try:
  SELECT flight, dest, dep_delay FROM flights WHERE origin = 'JFK' AND day = '2013-07-04' ORDER BY sched_dep_time DESC LIMIT 5;
  \kill 2      then ask again: the answer is the same
  \start 2     it gets what it missed
  \replace 2   it is gone for good, and a new node takes its place
  \status      the ring;  \add 2  two more nodes;  HELP  everything else;  EXIT  stops the nodes
`, len(d.cluster.Nodes), d.addresses())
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
	return 0, fmt.Errorf("%s takes a node's number, 1 to %d", command, len(d.cluster.Nodes))
}

func (d *demo) killCommand(_ context.Context, out io.Writer, args []string) error {
	i, err := d.numbered(`\kill`, args)
	if err != nil {
		return err
	}
	if len(d.hosts()) == 1 && d.cluster.Nodes[i-1].Running() {
		return errors.New("that is the last running node; start another first")
	}
	if err := d.cluster.Nodes[i-1].Kill(); err != nil {
		return err
	}
	fmt.Fprintf(out, "node %d (%s) was killed with SIGKILL\n", i, d.cluster.Nodes[i-1].Address)
	return nil
}

func (d *demo) startCommand(ctx context.Context, out io.Writer, args []string) error {
	i, err := d.numbered(`\start`, args)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	begun := time.Now()
	if err := d.cluster.Nodes[i-1].Start(ctx); err != nil {
		return err
	}
	fmt.Fprintf(out, "node %d (%s) answers again after %s\n", i, d.cluster.Nodes[i-1].Address, since(begun))
	return nil
}

func (d *demo) addCommand(ctx context.Context, out io.Writer, args []string) error {
	more := 1
	if len(args) > 0 {
		var err error
		if more, err = strconv.Atoi(args[0]); err != nil || len(args) > 1 || more < 1 {
			return errors.New(`\add takes how many nodes, or nothing for one`)
		}
	}
	if len(d.cluster.Nodes)+more > maxNodes {
		return fmt.Errorf("%d nodes were started already, and there are addresses for %d", len(d.cluster.Nodes), maxNodes)
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	begun := time.Now()
	var added []*cluster.Node
	for range more {
		n := d.cluster.Plan()
		if err := n.Launch(); err != nil {
			return err
		}
		added = append(added, n)
	}
	for _, n := range added {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
		_, _ = fmt.Fprintf(out, "node %d (%s) answers after %s and is taking its share of the data: \\status shows when it is up\n", n.Index, n.Address, since(begun))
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
		return fmt.Errorf("node %d is not running, so it can't hand its data over: \\replace it", i)
	}
	if err := n.PostJSON(ctx, "/v1/ring/"+n.Address+"/decommission", &api.Status{}); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "node %d (%s) hands its data over\n", i, n.Address)
	select {
	case <-n.Exited():
		_, _ = fmt.Fprintf(out, "node %d has left after %s\n", i, since(begun))
		return nil
	case <-ctx.Done():
		return errors.New("it goes on leaving; \\status shows how far it is")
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
	_, _ = fmt.Fprintf(out, "node %d (%s) takes the place of node %d: \\status shows when it has all its data\n", n.Index, n.Address, i)
	return nil
}

// replace starts a new node in the place of one that is gone.
func (d *demo) replace(ctx context.Context, old *cluster.Node) (*cluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	n := d.cluster.Plan()
	n.Flags = map[string]string{"replace": old.Address}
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
		api.PrintStatus(out, &s)
		return nil
	}
	return errors.New("no node is running")
}
