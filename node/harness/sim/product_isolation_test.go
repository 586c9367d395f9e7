package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
)

const (
	accountCount, openingBalance = 3, 100
	// rounds is how many transactions or statements a client makes.
	rounds = 3

	serializable = "BEGIN ISOLATION LEVEL SERIALIZABLE"
)

// transfer moves an amount between two accounts, and inserts its id into the ledger.
type transfer struct {
	request
	id, from, to, amount int
}

// audit is a transaction that adds up all accounts.
type audit struct {
	request
	level      string
	total      int
	noSnapshot bool
}

// transfers starts two clients that move money, and one that adds it up.
func (r *productRun) transfers(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		var accounts []string
		for id := range accountCount {
			accounts = append(accounts, fmt.Sprintf("(id, n) VALUES (%d, %d)", id, openingBalance))
		}
		r.needTable("accounts", "(id int PRIMARY KEY, n int)", accounts...)
		r.needTable("ledger", "(id int PRIMARY KEY)")
		how, scans := s.text("how"), s.is("scan")
		for client := range 2 {
			own := make([]*transfer, rounds)
			for i := range own {
				id := r.next()
				own[i] = &transfer{id: id, from: id % accountCount, to: (id + 1) % accountCount, amount: id}
			}
			a.transfers = append(a.transfers, own...)
			r.startClient(s, client, func(c *appClient) {
				for _, t := range own {
					t.do(func() history.Outcome { return t.run(c, how) })
					c.pause()
				}
			})
		}
		own := make([]*audit, 2*rounds)
		for i := range own {
			own[i] = &audit{level: []string{"SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED"}[i%3]}
		}
		a.audits = append(a.audits, own...)
		r.startClient(s, 2, func(c *appClient) {
			for _, u := range own {
				u.do(func() history.Outcome { return u.run(c, scans) })
			}
		})
	})
}

func (t *transfer) run(c *appClient, how string) history.Outcome {
	statements := []string{
		fmt.Sprintf("UPDATE accounts SET n = n - %d WHERE id = %d", t.amount, t.from),
		fmt.Sprintf("UPDATE accounts SET n = n + %d WHERE id = %d", t.amount, t.to),
		fmt.Sprintf("INSERT INTO ledger VALUES (%d)", t.id),
	}
	if err := c.run("SET allow_lost_updates = %t", t.id%4 >= 2).err; err != nil { // no transfer relies on that protection
		return history.Refused
	}
	switch how {
	case "string":
		if t.id%2 == 1 && t.from != t.to { // a statement changes a row only once
			return outcomeOf(c.run("WITH debit AS (%s), credit AS (%s) %s", statements[0], statements[1], statements[2]))
		}
		return outcomeOf(c.run("%s", strings.Join(statements, "; ")))
	case "block":
		return c.transact("BEGIN", func() error { return c.runAll(strings.Join(statements, "; ")) })
	}
	begin, suffix := serializable, "" // the client computes the new balance
	if how == "for-update" {
		begin, suffix = "BEGIN", " FOR UPDATE"
	}
	return c.transact(begin, func() error {
		balance, err := c.number("SELECT n FROM accounts WHERE id = %d%s", t.from, suffix)
		if err != nil {
			return err
		}
		c.pause()
		statements[0] = fmt.Sprintf("UPDATE accounts SET n = %d WHERE id = %d", balance-t.amount, t.from)
		return c.run("%s", strings.Join(statements, "; ")).err
	})
}

// number runs a query for one number. No row, or a null, reads as 0.
func (c *appClient) number(format string, args ...any) (int, error) {
	answer := c.run(format, args...)
	return append(numbersIn(strings.Join(answer.rows, " ")), 0)[0], answer.err
}

func (u *audit) run(c *appClient, scans bool) history.Outcome {
	parts := []string{"true"}
	if !scans && u.level != "READ COMMITTED" { // at which each statement has its own snapshot
		parts = []string{"id = 0", "id IN (1, 2)"}
	}
	return c.transact("BEGIN READ ONLY ISOLATION LEVEL "+u.level, func() error {
		for _, part := range parts {
			c.pause()
			answer := c.run("SELECT coalesce(sum(n), 0) FROM accounts WHERE %s", part)
			if answer.err != nil {
				return answer.err
			}
			u.total += numbersIn(answer.rows[0])[0]
			u.noSnapshot = u.noSnapshot || answer.noSnapshot
		}
		return nil
	})
}

// checkTransfers requires that each transfer has all its effects or none, and that no audit saw a part of one.
func (r *productRun) checkTransfers(via int) {
	if len(r.app.transfers) == 0 {
		return
	}
	for _, u := range r.app.audits {
		if r.countRequest("an audit", &u.request); u.done() && !u.noSnapshot && u.total != accountCount*openingBalance {
			r.failf("not serializable", "a transaction read a total of %d at %s and committed", u.total, u.level)
		}
	}
	got := r.readApp(via, serializable+"; SELECT id, n FROM accounts; SELECT id FROM ledger; COMMIT")
	balances, want := slices.Repeat([]int{openingBalance}, accountCount), []string{}
	for _, t := range r.app.transfers {
		present := slices.Contains(got, fmt.Sprint(t.id))
		if r.countRequest("a transfer", &t.request); !t.allows(present) {
			r.failf("wrong outcome", "transfer %d was %v, and the ledger has it: %t", t.id, t, present)
		}
		if present {
			balances[t.from] -= t.amount
			balances[t.to] += t.amount
			want = append(want, fmt.Sprint(t.id))
		}
	}
	for id, n := range balances {
		want = append(want, fmt.Sprintf("%d|%d", id, n))
	}
	if slices.Sort(want); !slices.Equal(got, want) {
		r.failf("not atomic", "the accounts and the ledger are %q, want %q", got, want)
	}
}

// rowLock is a transaction that holds a row FOR UPDATE while it inserts into another table.
type rowLock struct {
	request
	room        int
	from, until time.Time // from the answer to the SELECT until COMMIT was sent
}

// lockRow starts a client that locks a row for one pause.
func (r *productRun) lockRow(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		r.needTable("rooms", "(id int PRIMARY KEY)", "(id) VALUES (0)", "(id) VALUES (1)")
		r.needTable("bookings", "(id int PRIMARY KEY)")
		for client := range s.number("clients") {
			l, id := &rowLock{room: s.number("room")}, r.next()
			a.locks = append(a.locks, l)
			r.startClient(s, client, func(c *appClient) { l.do(func() history.Outcome { return l.run(c, id) }) })
		}
	})
}

func (l *rowLock) run(c *appClient, id int) history.Outcome {
	return c.transact("BEGIN", func() error {
		if err := c.run("SELECT id FROM rooms WHERE id = %d FOR UPDATE", l.room).err; err != nil {
			return err
		}
		l.from = time.Now()
		defer func() { l.until = time.Now() }()
		return c.runAll(fmt.Sprintf("INSERT INTO bookings VALUES (%d)", id))
	})
}

// checkLocks requires that of two transactions that held one row at the same time, at most one has committed.
func (r *productRun) checkLocks() {
	for i, l := range r.app.locks {
		r.countRequest("a lock", &l.request)
		for _, other := range r.app.locks[:i] {
			if l.done() && other.done() && l.room == other.room && l.from.Before(other.until) && other.from.Before(l.until) {
				r.failf("two holders", "two transactions held room %d FOR UPDATE at the same time, and both committed", l.room)
			}
		}
	}
}

// cart is a partition whose items some clients insert and others delete.
type cart struct {
	id        int
	items     [2 * rounds]request
	deletions [2 * rounds]cartDeletion
}

// cartDeletion deletes one item, or all. Its request ends with the DELETE, and has the outcome of its transaction.
type cartDeletion struct {
	request
	item int // -1: all
}

// shop starts a client that fills a new cart. With what=row it deletes every other item at once through another node,
// at the default consistency level. With what=partition another client empties the cart in transactions.
func (r *productRun) shop(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		r.needTable("items", "(cart int, item int, PRIMARY KEY (cart, item))")
		t, byRow, nodes := &cart{id: r.next()}, s.text("what") == "row", r.joined()
		a.carts = append(a.carts, t)
		other := &appClient{node: r.nodes.all[nodes[len(nodes)-1]], defaultLevel: true}
		r.startClient(s, 0, func(c *appClient) {
			defer other.disconnect()
			c.defaultLevel = byRow
			for i := range t.items {
				t.items[i].do(func() history.Outcome { return outcomeOf(c.run("INSERT INTO items VALUES (%d, %d)", t.id, i)) })
				if d := &t.deletions[i]; byRow && i%2 == 0 {
					d.item = i
					d.do(func() history.Outcome {
						return outcomeOf(other.run("DELETE FROM items WHERE cart = %d AND item = %d", t.id, i))
					})
				}
				c.pause()
			}
		})
		if !byRow {
			r.startClient(s, 1, t.empty)
		}
	})
}

func (t *cart) empty(c *appClient) {
	for i := range rounds - 1 {
		c.pause()
		d := &t.deletions[i]
		d.item = -1
		outcome := c.transact("BEGIN", func() (err error) {
			d.do(func() history.Outcome {
				err = c.run("DELETE FROM items WHERE cart = %d", t.id).err
				return history.Unknown
			})
			c.pause()
			return err
		})
		d.outcome = outcome
	}
}

// checkCarts requires that a DELETE removes the items that were acknowledged before it began, and none whose INSERT
// began after it had returned.
func (r *productRun) checkCarts(via int) {
	for _, t := range r.app.carts {
		// Some carts are written at LOCAL_QUORUM. Two of five replicas need not meet the three that QUORUM reads.
		got := r.readApp(via, "SET consistency = serial; SELECT item FROM items WHERE cart = %d", t.id)
		for i := range t.items {
			insert, present := &t.items[i], slices.Contains(got, fmt.Sprint(i))
			mayBeDeleted, isDeleted := false, false
			for j := range t.deletions {
				d := &t.deletions[j]
				if r.countRequest("a deletion", &d.request); d.refused() || d.item >= 0 && d.item != i {
					continue
				}
				mayBeDeleted = mayBeDeleted || !d.ended.Before(insert.begun)
				isDeleted = isDeleted || d.done() && insert.done() && !d.begun.Before(insert.ended)
			}
			r.countRequest("an item", insert)
			if present && isDeleted {
				r.failf("missed row", "item %d of cart %d is there, but a DELETE followed its INSERT", i, t.id)
			}
			if !insert.allows(present) && (present || !mayBeDeleted) {
				r.failf("wrong outcome", "the INSERT of item %d was %v, no DELETE followed it, and cart %d has %q", i, insert, t.id, got)
			}
		}
	}
}

// claim is an INSERT IF NOT EXISTS into a table that is not transactional. It is done if it was applied.
type claim struct {
	request
	key, owner int
}

func (r *productRun) needClaims() {
	r.needTable("claims", "(id int PRIMARY KEY, owner int)"+plainWrites)
}

// claimKey has clients compete for a new key.
func (r *productRun) claimKey(s productStep) stepOutcome {
	return r.onApp(func(*productApp) {
		r.needClaims()
		key := r.next()
		for client := range s.number("clients") {
			r.startClaim(s, client, key)
		}
	})
}

func (r *productRun) startClaim(s productStep, further, key int) {
	l := &claim{key: key, owner: r.next()}
	r.app.claims = append(r.app.claims, l)
	text := fmt.Sprintf("INSERT INTO %s.claims (id, owner) VALUES (%d, %d) IF NOT EXISTS", appSchema, key, l.owner)
	r.startClient(s, further, func(c *appClient) {
		if further > 0 {
			c.pause()
		}
		l.do(func() history.Outcome {
			result := c.node.client.Run(context.Background(), &history.Statement{CQL: text, Level: consistency.Quorum})
			if result.Err == nil && !strings.HasPrefix(strings.ToLower(result.Rows[0]), "true") {
				return history.Refused
			}
			return result.Outcome
		})
	})
}

// claimedKeys returns the keys in the order of their first claims.
func (a *productApp) claimedKeys() (keys []int) {
	for _, l := range a.claims {
		if !slices.Contains(keys, l.key) {
			keys = append(keys, l.key)
		}
	}
	return keys
}

// checkClaims requires that a key belongs to the one claim that was applied.
func (r *productRun) checkClaims(via int) {
	for _, key := range r.app.claimedKeys() {
		read := fmt.Sprintf("SELECT owner FROM %s.claims WHERE id = %d", appSchema, key)
		got := r.insist(via, nil, history.Statement{CQL: read, Level: consistency.Serial})
		for _, l := range r.app.claims {
			if r.countRequest("a claim", &l.request); l.key == key && !l.allows(slices.Contains(got, fmt.Sprint(l.owner))) {
				r.failf("two winners", "IF NOT EXISTS of %d for key %d was %v, and the owner is %q", l.owner, key, l, got)
			}
		}
	}
}
