package history

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

const (
	accounts       = 6
	openingBalance = 100
)

// bank moves money between accounts by transactions, if there is enough. Every transaction that reads all accounts must
// find the same total, and no debt.
type bank struct{ suite *Suite }

func (w bank) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("bank") + " (id int PRIMARY KEY, balance int)" + transactional}
}

func (w bank) prepare(ctx context.Context, s *Session) error {
	for id := range accounts {
		cql := fmt.Sprintf("INSERT INTO %s (id, balance) VALUES (%d, %d) IF NOT EXISTS", w.suite.table("bank"), id, openingBalance)
		if r := s.insist(ctx, "bank", &Statement{CQL: cql, Level: w.suite.o.Level}); r.Err != nil {
			return r.Err
		}
	}
	return nil
}

func (w bank) step(ctx context.Context, s *Session) {
	if s.rand.IntN(5) == 0 {
		w.judge(s.do(ctx, "bank", w.audit()))
		return
	}
	pair, amount := s.rand.Perm(accounts), 1+s.rand.IntN(openingBalance/2)
	s.do(ctx, "bank", &Statement{Level: w.suite.o.Level, CQL: fmt.Sprintf("BEGIN TRANSACTION "+
		"LET payer = (SELECT balance FROM %[1]s WHERE id = %[2]d); IF payer.balance >= %[4]d THEN "+
		"UPDATE %[1]s SET balance = balance - %[4]d WHERE id = %[2]d; UPDATE %[1]s SET balance = balance + %[4]d WHERE id = %[3]d; "+
		"END IF COMMIT TRANSACTION", w.suite.table("bank"), pair[0], pair[1], amount)})
}

// audit reads all accounts.
func (w bank) audit() *Statement {
	text := "BEGIN TRANSACTION "
	var selected []string
	for id := range accounts {
		text += fmt.Sprintf("LET a%d = (SELECT balance FROM %s WHERE id = %d); ", id, w.suite.table("bank"), id)
		selected = append(selected, fmt.Sprintf("a%d.balance", id))
	}
	return &Statement{CQL: text + "SELECT " + strings.Join(selected, ", ") + "; COMMIT TRANSACTION", Level: w.suite.o.Level}
}

func (w bank) judge(r Result) {
	if r.Outcome != Done {
		return
	}
	balances, ok := integers(strings.Join(r.Rows, "\n"), accounts)
	total := 0
	for _, b := range balances {
		total += b
	}
	switch {
	case !ok:
		w.suite.violation("bank", "lost", "bank", fmt.Sprintf("the balances are %q", r.Rows))
	case total != accounts*openingBalance:
		w.suite.violation("bank", "total", "bank", fmt.Sprintf("%v add up to %d, not %d", balances, total, accounts*openingBalance))
	case slices.Min(balances) < 0:
		w.suite.violation("bank", "overdrawn", "bank", fmt.Sprintf("the balances are %v", balances))
	}
}

func (w bank) final(ctx context.Context, s *Session) {
	r := s.insist(ctx, "bank", w.audit())
	if r.Outcome != Done {
		w.suite.violation("bank", RuleUnreadable, "bank", r.Err.Error())
	}
	w.judge(r)
}
