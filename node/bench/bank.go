package bench

import (
	"encoding/binary"
	"fmt"
	"strings"
)

// Money moves only between the accounts of one branch, so a branch's total never changes. Each account is a partition.
const (
	branchAccounts = 10
	openingBalance = 1000
	maxTransfer    = 100
)

// The statements of bankTable.
const (
	transferMoney = insertRow + 1 + iota
	readBranch
)

// commit ends with a comment, without which gocql does not prepare a transaction.
const commit = "COMMIT TRANSACTION -- batch"

var bankTable = &Table{
	Name: "accounts", Keys: []string{"id bigint"}, key: numberKey,
	make: func(keyspace string) string {
		return "CREATE TABLE " + keyspace + ".accounts (id bigint PRIMARY KEY, balance int) WITH transactional_mode = 'mixed_reads'"
	},
	more: func(o *op, _ int64) { o.addInt(openingBalance) },
	fixed: []string{
		insertRow: "INSERT INTO %s (id, balance) VALUES (?, ?)",
		transferMoney: "BEGIN TRANSACTION LET payer = (SELECT balance FROM %[1]s WHERE id = ?); IF payer.balance >= ? THEN " +
			"UPDATE %[1]s SET balance -= ? WHERE id = ?; UPDATE %[1]s SET balance += ? WHERE id = ?; END IF " + commit,
		readBranch: "BEGIN TRANSACTION SELECT balance FROM %s WHERE id IN (?" + strings.Repeat(", ?", branchAccounts-1) +
			"); " + commit,
	},
}

var bankMix = []Share{{99, transfer}, {1, audit}}

// branch returns the first account of the branch of o.row, and the number of its accounts.
func (o *op) branch() (first, accounts int64) {
	first = o.row - o.row%branchAccounts
	return first, min(branchAccounts, o.w.run.rows-first)
}

var transfer = &kind{"transfer", func(o *op) {
	payer := o.draw()
	first, accounts := o.branch()
	payee := first + (payer-first+1+o.w.rng.Int64N(max(1, accounts-1)))%accounts
	amount := 1 + o.w.rng.IntN(maxTransfer)
	o.call.statement = transferMoney
	o.addKey(payer, 1)
	o.addInt(amount)
	o.addInt(amount)
	o.addKey(payer, 1)
	o.addInt(amount)
	o.addKey(payee, 1)
}, nothing}

var audit = &kind{"audit", func(o *op) {
	o.draw()
	first, _ := o.branch()
	o.call.statement = readBranch
	for n := range int64(branchAccounts) {
		o.addKey(first+n, 1)
	}
}, func(o *op, a answer) (bool, error) {
	first, accounts := o.branch()
	var total int64
	for a.Next() {
		balance := a.Row()[0]
		if len(balance) != 4 || int32(binary.BigEndian.Uint32(balance)) < 0 {
			return false, fmt.Errorf("%w: an account from number %d on has the balance %x", ErrWrong, first, balance)
		}
		total += int64(binary.BigEndian.Uint32(balance))
	}
	if a.Err() == nil && total != accounts*openingBalance {
		return false, fmt.Errorf("%w: the %d accounts from number %d on hold %d instead of %d",
			ErrWrong, accounts, first, total, accounts*openingBalance)
	}
	return false, a.Err()
}}
