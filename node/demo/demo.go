// Package demo is nodedb's story, told with real processes and real data: some nodes on loopback addresses, a year of flights, disasters. It may
// import everything below it. Start reading at Run.
package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

const (
	// maxNodes bounds --nodes: addresses end at 127.0.0.99.
	maxNodes = 99
	// patience ends a wait that hangs. It is no target for speed: beside a compiler on two cores, healing and the
	// replacement of a node take minutes.
	patience = 10 * time.Minute
)

// Options of Run.
type Options struct {
	Binary         string // nodedb
	Files          fs.FS  // the data set
	Nodes          int    // in each datacenter
	Datacenters    int    // 1 or 2; default 1
	Dir            string // "": a temporary one, removed at the end
	Batch          bool   // play the story instead of opening a shell
	Prefix         string // addresses; default 127.0.0
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// settings are those that make visible within seconds what takes hours elsewhere: hints that reach their bound, and a round of anti-entropy.
var settings = map[string]string{"max-hints-size-per-host": "3MiB", "anti-entropy-target": "5m", "anti-entropy-grace": "1s"}

// demo is a running demo.
type demo struct {
	Options
	cluster *localcluster.Cluster
	facts   *facts
	begun   time.Time
	retired []*localcluster.Node // replaced or decommissioned

	historySince time.Time // of the flights
}

// CheckOptions says what is wrong with the numbers that a person gave.
func CheckOptions(nodes, datacenters int, batch bool) error {
	if datacenters < 1 || datacenters > len(datacenterNames) {
		return fmt.Errorf("--datacenters must be 1 or 2, got %d", datacenters)
	}
	if nodes < 1 || nodes > maxNodes/datacenters {
		return fmt.Errorf("--nodes must be from 1 to %d, got %d", maxNodes/datacenters, nodes)
	}
	if batch && nodes < 3 && datacenters == 1 {
		return errors.New("--batch requires --nodes 3 or more, because it kills a node and continues at QUORUM")
	}
	return nil
}

// Run starts the nodes, loads the data, and opens the shell or plays the story. Whatever it started is stopped when it returns.
func Run(ctx context.Context, o Options) (err error) {
	o.Datacenters = cmp.Or(o.Datacenters, 1)
	if err := CheckOptions(o.Nodes, o.Datacenters, o.Batch); err != nil {
		return err
	}
	if o.Prefix == "" {
		o.Prefix = "127.0.0"
	}
	d := &demo{Options: o, begun: time.Now()}
	if d.Dir == "" {
		d.Dir, err = os.MkdirTemp("", "nodedb-demo-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(d.Dir)
	}
	d.planNodes()
	d.openPostgresPort()
	if err := d.cluster.CheckFree(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.cluster.Stop()) }()
	if o.Batch {
		return d.story(ctx)
	}
	if err := d.prepare(ctx); err != nil {
		return err
	}
	return d.shell(ctx)
}

// prepare starts the nodes and loads what isn't there.
func (d *demo) prepare(ctx context.Context) error {
	begun := time.Now()
	if err := d.cluster.Start(ctx); err != nil {
		return err
	}
	d.say("started %d nodes in %s: %s", len(d.cluster.Nodes), since(begun), d.addresses())
	return d.load(ctx)
}

func (d *demo) say(format string, args ...any) {
	fmt.Fprintf(d.Stdout, "[%6.1fs] %s\n", time.Since(d.begun).Seconds(), fmt.Sprintf(format, args...))
}

func since(t time.Time) time.Duration { return time.Since(t).Round(time.Millisecond) }

func (d *demo) addresses() string {
	var all []string
	for _, n := range d.cluster.Nodes {
		if d.cluster.OneAddress {
			all = append(all, n.CQL())
		} else {
			all = append(all, n.Address)
		}
	}
	return strings.Join(all, ", ")
}

// dial connects to node i (from 1).
func (d *demo) dial(ctx context.Context, i int) (*wire.Client, error) {
	return d.cluster.Nodes[i-1].Dial(ctx)
}

// createSchema makes the keyspace and the tables, if they aren't there.
func (d *demo) createSchema(ctx context.Context) error {
	c, err := d.dial(ctx, 1)
	if err != nil {
		return err
	}
	defer c.Close()
	statements := []string{"CREATE KEYSPACE IF NOT EXISTS " + Keyspace}
	for _, s := range datasets {
		statements = append(statements, strings.Replace(s.ddl, "CREATE TABLE", "CREATE TABLE IF NOT EXISTS", 1))
	}
	for _, s := range statements {
		if _, err := c.Query(ctx, s, nil); err != nil {
			return fmt.Errorf("%s: %w", strings.Join(strings.Fields(s), " "), err)
		}
	}
	return nil
}

// loadedMark is written beside a kept data directory once everything is loaded, so that the next demo on it skips the loading.
func (d *demo) loadedMark() string { return filepath.Join(d.Dir, "loaded") }
