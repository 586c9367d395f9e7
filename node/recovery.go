package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// withRecoveryTime adds the time to a change that concerns point-in-time recovery. The time is after all acknowledged
// writes, so a restore never has a definition without the rows that it relies on.
func (c *cluster) withRecoveryTime(ctx context.Context, ch *schema.Change) *schema.Change {
	if !c.Catalog().ConcernsRecovery(ch) {
		return ch
	}
	if logged := c.View().Logged(); len(logged) > 0 && c.Changes() != nil {
		c.Changes().Now(ctx, logged[0].Log) // raises this node's clock
	}
	timed, recovery := *ch, ch.Recovery()
	recovery.Time, timed.More.Recovery = c.clock.Now(), &recovery
	return &timed
}

// awaitRecovery waits a while for the change logs that a decided change has enabled for a database. It returns a
// warning about the tables that are not covered.
func (c *cluster) awaitRecovery(ctx context.Context, ch *schema.Change) string {
	if enable := ch.Recovery().Enable; enable == nil || !*enable {
		return ""
	}
	if !c.canReachQuorum(ch.Keyspace) {
		return "The change logs wait, because the keyspace has too few nodes for QUORUM. " +
			"Add nodes or lower its replication factor; writes fail once 1 GiB of them are waiting."
	}
	tables := func() []*schema.Table {
		list, _ := c.Catalog().TablesNamed([]string{ch.Keyspace}) // none if the keyspace was dropped meanwhile
		return list
	}
	var warnings []string
	ctx, cancel := context.WithTimeout(ctx, migrationWait)
	defer cancel()
	for slices.ContainsFunc(tables(), func(t *schema.Table) bool { return t.Log != nil && t.Log.Starting }) {
		if clock.Sleep(ctx, logPoll) != nil {
			warnings = append(warnings, "Some change logs are still starting: nodedb jobs shows why under table_transition. "+
				"A restore to a time requires a backup from after that.")
			break
		}
	}
	for _, t := range tables() {
		if err := t.Supports(schema.FeatureRestoreToTime); err != nil {
			warnings = append(warnings, fmt.Sprintf("%v, such as %s.", err, t.FullName()))
			break
		}
	}
	return strings.Join(warnings, " ")
}

// largestSchemaHistory returns the bytes of the former definitions of the database that has the most.
func largestSchemaHistory(c *schema.Catalog) (bytes int) {
	for _, k := range c.Keyspaces {
		if k.Recovery != nil {
			bytes = max(bytes, k.Recovery.Bytes())
		}
	}
	return bytes
}
