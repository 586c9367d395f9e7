package history

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

const (
	// transferAccounts is large enough that most transfers commit, although a round trip may take 150 ms.
	transferAccounts = 16
	// openSeconds is how long a few transactions stay open between their statements, so that faults meet them.
	openSeconds = 3
)

// transfers moves money between accounts in SQL transactions, each of which also inserts a row into a ledger. The
// balances always have the same total. The ledger has each acknowledged transfer, and explains each balance.
type transfers struct {
	suite  *Suite
	ledger attempts // id, payer, payee, amount
}

func (w *transfers) tables() []string {
	const create = "CREATE TABLE IF NOT EXISTS "
	return []string{
		create + w.suite.table("accounts") + " (id int PRIMARY KEY, balance int)" + transactional,
		create + w.suite.table("ledger") + " (id int PRIMARY KEY, payer int, payee int, amount int)" + transactional,
	}
}

func (w *transfers) prepare(ctx context.Context, s *Session) error {
	insert := fmt.Sprintf("INSERT INTO %s (id, balance) SELECT i, 0 FROM generate_series(0, %d) AS i ON CONFLICT DO NOTHING",
		w.suite.table("accounts"), transferAccounts-1)
	return s.insist(ctx, "transfers", s.transaction(insert)).Err
}

// transaction returns a request that runs SQL statements in one transaction.
func (s *Session) transaction(statements ...string) *Statement {
	return &Statement{CQL: BeginSQL + strings.Join(statements, "; "), Level: s.suite.o.Level}
}

func (w *transfers) step(ctx context.Context, s *Session) {
	switch s.rand.IntN(8) {
	case 0:
		r := s.do(ctx, "transfers", s.transaction("SELECT count(*), sum(balance) FROM "+w.suite.table("accounts")))
		if r.Outcome == Done && !slices.Equal(r.Rows, []string{fmt.Sprint(transferAccounts, "|0")}) {
			w.suite.violation("transfers", "total", "transfers", fmt.Sprintf("the count and sum of the balances are %q", r.Rows))
		}
	case 1:
		w.lookUp(ctx, s)
	default:
		w.transfer(ctx, s)
	}
}

func (w *transfers) transfer(ctx context.Context, s *Session) {
	pair, amount := s.rand.Perm(transferAccounts), 1+s.rand.IntN(1000)
	id := w.ledger.begin(pair[0], pair[1], amount)
	update := "UPDATE " + w.suite.table("accounts") + " SET balance = balance %s %d WHERE id = %d"
	statements := []string{
		fmt.Sprintf(update, "-", amount, pair[0]),
		fmt.Sprintf(update, "+", amount, pair[1]),
		fmt.Sprintf("INSERT INTO %s (id, payer, payee, amount) VALUES (%d, %d, %d, %d)", w.suite.table("ledger"),
			id, pair[0], pair[1], amount),
	}
	if s.rand.IntN(12) == 0 {
		statements = slices.Insert(statements, 1+s.rand.IntN(3), fmt.Sprintf("SELECT pg_sleep(%d)", openSeconds))
	}
	w.ledger.end(id, s.do(ctx, rowKey("transfers", id), s.transaction(statements...)).Outcome)
}

// lookUp reads a recent transfer. It finds a loss that a later repair would hide from the final read.
func (w *transfers) lookUp(ctx context.Context, s *Session) {
	row := w.ledger.recent(s)
	if row == nil {
		return
	}
	key := rowKey("transfers", row[0])
	r := s.do(ctx, key, s.transaction(fmt.Sprintf("SELECT id FROM %s WHERE id = %d", w.suite.table("ledger"), row[0])))
	if r.Outcome == Done && len(r.Rows) == 0 {
		w.suite.violation("transfers", "lost", key, fmt.Sprintf("%v was acknowledged, and a later transaction misses it", row))
	}
}

// final reads both tables in one transaction, because a transfer with an unknown outcome may commit at any time.
func (w *transfers) final(ctx context.Context, s *Session) {
	const accountMark = "-1|"
	r := s.insist(ctx, "final transfers", s.transaction(fmt.Sprintf(
		"SELECT -1, id, balance, 0 FROM %s UNION ALL SELECT id, payer, payee, amount FROM %s",
		w.suite.table("accounts"), w.suite.table("ledger"))))
	if r.Outcome != Done {
		w.suite.violation("transfers", RuleUnreadable, "final transfers", r.Err.Error())
		return
	}
	var got, ledger []string
	for _, row := range r.Rows {
		if strings.HasPrefix(row, accountMark) {
			got = append(got, row)
		} else {
			ledger = append(ledger, row)
		}
	}
	var balances [transferAccounts]int
	for _, row := range w.ledger.compare(w.suite, "transfers", ledger, 4) {
		balances[row[1]] -= row[3]
		balances[row[2]] += row[3]
	}
	for id, balance := range balances {
		if !slices.Contains(got, fmt.Sprintf("%s%d|%d|0", accountMark, id, balance)) {
			w.suite.violation("transfers", "torn", "transfers",
				fmt.Sprintf("the ledger gives account %d the balance %d, and the accounts are %q", id, balance, got))
			return
		}
	}
}
