package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/changes/undo"
)

const (
	flightsTable = Keyspace + ".flights"
	theDay       = " WHERE origin IN ('EWR', 'JFK', 'LGA') AND day = '2013-07-04'"
)

// askFirst runs a statement on node 1.
func (d *demo) askFirst(ctx context.Context, cql string) ([]string, error) {
	c, err := d.dial(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	rows, err := localcluster.Ask(ctx, c, consistency.Quorum, cql)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cql, err)
	}
	return rows, nil
}

// keepHistory returns once the history of the flights has begun.
func (d *demo) keepHistory(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if _, err := d.askFirst(ctx, "ALTER TABLE "+flightsTable+" WITH history = '1d'"); err != nil {
		return err
	}
	for {
		_, err := d.askFirst(ctx, "SELECT count(*) FROM "+flightsTable+" AS OF SYSTEM TIME now()"+theDay)
		if d.historySince = time.Now(); err == nil || clock.Sleep(ctx, lookEvery) != nil {
			return err
		}
	}
}

// deleteAndUndo deletes a day of flights, reads them as they were, and has `nodedb undo` bring them back.
func (d *demo) deleteAndUndo(ctx context.Context) error {
	const all = "SELECT * FROM " + flightsTable
	before, err := d.askFirst(ctx, all+theDay)
	if err != nil {
		return err
	}
	expect := func(cql string, want []string) error {
		got, err := d.askFirst(ctx, cql)
		if diff := localcluster.Difference(got, want, true); err == nil && diff != "" {
			return fmt.Errorf("%s: %s", cql, diff)
		}
		return err
	}
	past := time.Now().Add(-min(time.Minute, time.Since(d.historySince)))
	if _, err := d.askFirst(ctx, "DELETE FROM "+flightsTable+theDay); err != nil {
		return err
	}
	if err := expect(all+theDay, nil); err != nil {
		return err
	}
	d.say("  the %d flights of the 4th of July are deleted", len(before))
	if err := expect(all+" AS OF SYSTEM TIME '"+past.UTC().Format(time.RFC3339Nano)+"'"+theDay, before); err != nil {
		return err
	}
	d.say("  AS OF SYSTEM TIME %s ago, all of them are there", time.Since(past).Round(time.Second))
	if err := d.undoLastDeletion(ctx); err != nil {
		return err
	}
	return expect(all+theDay, before)
}

func (d *demo) undoLastDeletion(ctx context.Context) error {
	command := func(args ...string) ([]byte, error) {
		args = slices.Concat([]string{"undo", flightsTable, "--host", d.cluster.Nodes[0].Endpoint("http_port")}, args)
		out, err := exec.CommandContext(ctx, d.Binary, args...).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("nodedb %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return out, err
	}
	out, err := command("--json")
	if err != nil {
		return err
	}
	var list undo.RecentChanges
	if json.Unmarshal(out, &list) != nil || len(list.Deletions) == 0 {
		return fmt.Errorf("nodedb undo lists no deletion: %s", out)
	}
	name := list.Deletions[len(list.Deletions)-1].Name
	if out, err = command(name, "--yes", "--show", "0"); err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	d.say("  nodedb undo %s %s: %s", flightsTable, name, lines[len(lines)-1])
	return nil
}
