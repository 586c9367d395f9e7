package demo

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/localcluster"
)

const (
	accountsTable  = Keyspace + ".accounts"
	accounts       = 10
	openingBalance = 1000
	// storyTransfers is how many transfers have to be acknowledged before, and after, their coordinator is killed.
	storyTransfers = 300
	// tellersPerNode is how many clients send transfers through each node.
	tellersPerNode = 2
)

// bank counts the transfers that clients sent.
type bank struct{ acked, unknown atomic.Int64 }

// killDuringTransfers kills a node in the middle of its transactions. Each must have happened as a whole, or not at all.
func (d *demo) killDuringTransfers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := d.openAccounts(ctx); err != nil {
		return err
	}
	var b bank
	var tellers sync.WaitGroup
	var closed atomic.Bool
	closeBank := func() {
		closed.Store(true)
		tellers.Wait()
	}
	defer closeBank()
	for i := range tellersPerNode * len(d.cluster.Nodes) {
		tellers.Go(func() { b.transferThrough(ctx, d.cluster.Nodes[i/tellersPerNode], &closed) })
	}
	if err := b.awaitTransfers(ctx); err != nil {
		return err
	}
	if err := d.cluster.Nodes[victim-1].Kill(); err != nil {
		return err
	}
	d.say("  node %d killed after %d transfers between %d accounts, while it coordinated more", victim, b.acked.Load(), accounts)
	if err := b.awaitTransfers(ctx); err != nil {
		return err
	}
	closeBank()
	if err := d.auditAccounts(ctx, &b); err != nil {
		return err
	}
	return d.restart(ctx)
}

func (d *demo) openAccounts(ctx context.Context) error {
	c, err := d.dial(ctx, 1)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	statements := []string{"CREATE TABLE IF NOT EXISTS " + accountsTable +
		" (id int PRIMARY KEY, balance int, payments int) WITH transactional_mode = 'mixed_reads'"}
	for id := range accounts {
		statements = append(statements, fmt.Sprintf("INSERT INTO %s (id, balance, payments) VALUES (%d, %d, 0)",
			accountsTable, id, openingBalance))
	}
	for _, s := range statements {
		if _, err := localcluster.Ask(ctx, c, consistency.Quorum, s); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}

// transferThrough sends transfers to a node until the bank closes or the node is gone.
func (b *bank) transferThrough(ctx context.Context, n *localcluster.Node, closed *atomic.Bool) {
	c, err := n.Dial(ctx)
	if err != nil {
		return
	}
	defer func() { _ = c.Close() }()
	for !closed.Load() && ctx.Err() == nil && n.Running() {
		transfer := fmt.Sprintf("BEGIN TRANSACTION UPDATE %[1]s SET balance -= %[2]d, payments += 1 WHERE id = %[3]d; "+
			"UPDATE %[1]s SET balance += %[2]d WHERE id = %[4]d; COMMIT TRANSACTION",
			accountsTable, 1+rand.IntN(100), rand.IntN(accounts), rand.IntN(accounts))
		if _, err := localcluster.Ask(ctx, c, consistency.Quorum, transfer); err == nil {
			b.acked.Add(1)
			continue
		}
		b.unknown.Add(1)
		_ = clock.Sleep(ctx, lookEvery)
	}
}

func (b *bank) awaitTransfers(ctx context.Context) error {
	for goal := b.acked.Load() + storyTransfers; b.acked.Load() < goal; {
		if err := clock.Sleep(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("only %d of %d transfers were acknowledged: %w", b.acked.Load(), goal, err)
		}
	}
	return nil
}

// auditAccounts reads all accounts in one transaction.
func (d *demo) auditAccounts(ctx context.Context, b *bank) error {
	c, err := d.dial(ctx, 1)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	ids := "0"
	for id := 1; id < accounts; id++ {
		ids += fmt.Sprint(", ", id)
	}
	rows, err := localcluster.Ask(ctx, c, consistency.Quorum,
		"BEGIN TRANSACTION SELECT balance, payments FROM "+accountsTable+" WHERE id IN ("+ids+"); COMMIT TRANSACTION")
	var total, made int64
	for i := 0; i < len(rows) && err == nil; i++ {
		var balance, payments int64
		_, err = fmt.Sscanf(rows[i], "%d|%d", &balance, &payments)
		total, made = total+balance, made+payments
	}
	if err != nil {
		return fmt.Errorf("reading the accounts: %w", err)
	}
	acked, unknown := b.acked.Load(), b.unknown.Load()
	if total != accounts*openingBalance || made < acked || made > acked+unknown {
		return fmt.Errorf("the accounts hold %d of %d after %d transfers; %d were acknowledged, and %d had no answer",
			total, accounts*openingBalance, made, acked, unknown)
	}
	d.say("  the accounts still hold %d; all %d acknowledged transfers took effect, and %d of the %d without an answer",
		total, acked, made-acked, unknown)
	return nil
}
