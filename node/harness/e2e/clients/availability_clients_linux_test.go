package clients

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// These patterns find the clients' configuration in the manual.
const (
	contactPoints   = `(?m)^(10\.0\.0\.1,.*)$`
	severalHostsURL = `(?m)^(postgresql://\w+@10\.0\.0\.1:.*)$`
	balancedSQLURL  = `(?m)^(postgresql://\w+@10\.0\.0\.100:.*)$`
	balancedHTTPURL = `(?m)^(http://10\.0\.0\.100:.*)$`
	haproxyConfig   = "(?s)```haproxy\n(.*?)```"
)

// keyStatements write even and odd keys. An LWT that a driver has retried may find its own row, which is a success.
var keyStatements = []string{"INSERT INTO ks.t (k) VALUES (?)", "INSERT INTO ks.t (k) VALUES (?) IF NOT EXISTS"}

// fromManual returns a part of the manual's page, with the cluster's loopback addresses.
func (r *eventRun) fromManual(pattern string) string {
	page, err := os.ReadFile(filepath.Join(e2e.Repository, "docs/operating/load-balancing.md"))
	r.ok(err)
	found := regexp.MustCompile(pattern).FindSubmatch(page)
	if found == nil {
		r.Fatalf("the manual has nothing that matches %q", pattern)
	}
	return strings.ReplaceAll(string(found[1]), "10.0.0.", r.cluster.Prefix+".")
}

func (r *eventRun) connectApplications() {
	r.createTables()
	config := e2e.WriteFile(r.T, "haproxy.cfg", []byte(r.fromManual(haproxyConfig)))
	r.startProgram("haproxy", exec.CommandContext(r.Context(), "haproxy", "-db", "-f", config))
	java := []string{"java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", "{dir}/classes:{dir}/lib/*"}
	if *availabilityFlag == "short" { // A busy machine can exceed the default of 2 seconds without any event.
		java = append(java, "-Ddatastax-java-driver.basic.request.timeout=12s")
	}
	hosts := strings.Split(r.fromManual(contactPoints), ",")
	r.apps = []*application{
		{name: "Java", writers: []keyWriter{r.programWriter("java", append(java, "Writes")...)}},
		{name: "Python", writers: []keyWriter{r.programWriter("python", "{dir}/venv/bin/python", "-u", "{dir}/writes.py")}},
		{name: "Go", writers: []keyWriter{r.gocqlWriter(hosts)}},
		{name: "HTTP, HAProxy", writers: []keyWriter{httpWriter(r.fromManual(balancedHTTPURL))}, hosts: hosts},
	}
	var urls []string
	for _, first := range hosts { // As the manual advises, each pool lists another host first.
		swap := strings.NewReplacer(hosts[0]+":", first+":", first+":", hosts[0]+":")
		urls = append(urls, swap.Replace(r.fromManual(severalHostsURL)))
	}
	r.addSQLApplication("pgx", hosts, urls...)
	r.addSQLApplication("pgx, HAProxy", hosts, r.fromManual(balancedSQLURL))
}

func (r *eventRun) createTables() {
	first := r.cluster.Nodes[0]
	conn := e2e.Dial(r.T, first)
	e2e.Exec(r.T, conn, "CREATE KEYSPACE ks"+e2e.SimpleRF3, "CREATE TABLE ks.t (k int PRIMARY KEY)")
	r.ok(conn.Close())
	run := func(url string, statements ...string) {
		pool := r.pool(url)
		defer pool.Close()
		for _, statement := range statements {
			_, err := pool.Exec(e2e.Deadline(r.T, e2e.Wait), statement)
			r.ok(err)
		}
	}
	run("postgresql://app@"+first.IP+":5432/ks", "CREATE DATABASE shop")
	run(r.fromManual(severalHostsURL), "CREATE TABLE accounts (id int PRIMARY KEY, balance int)",
		"CREATE TABLE payments (k int PRIMARY KEY)",
		fmt.Sprintf("INSERT INTO accounts SELECT i, 0 FROM generate_series(0, %d) AS s(i)", bankAccounts-1))
}

// programDir returns the folder for the logs of HAProxy and the drivers.
func (r *eventRun) programDir() string {
	dir := filepath.Join(r.cluster.Dir, "programs")
	r.ok(os.MkdirAll(dir, 0o755))
	return dir
}

// startProgram starts a command that has the test's context, and so is killed when the test ends.
func (r *eventRun) startProgram(name string, cmd *exec.Cmd) {
	log, err := os.Create(filepath.Join(r.programDir(), name+".log"))
	r.ok(err)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	r.ok(errors.Join(cmd.Start(), log.Close()))
	r.Cleanup(func() { _ = cmd.Wait() })
}

// programWriter starts a driver's program, which answers each key with one line. The driver's own timeouts apply.
func (r *eventRun) programWriter(name string, program ...string) keyWriter {
	args := slices.Concat(program, []string{r.fromManual(contactPoints)}, keyStatements)
	cmd := clientNamed(name).command(r.Context(), r.T, args...)
	keys, err := cmd.StdinPipe()
	r.ok(err)
	out, err := cmd.StdoutPipe()
	r.ok(err)
	r.startProgram(name, cmd)
	answers := bufio.NewScanner(out)
	return func(_ context.Context, key int) (string, error) {
		if _, err := fmt.Fprintln(keys, key); err != nil {
			return "", fmt.Errorf("the program has ended, see %s.log: %w", name, err)
		}
		for answers.Scan() { // The JVM may print warnings between the answers.
			switch word, rest, _ := strings.Cut(answers.Text(), " "); word {
			case "ok":
				return rest, nil
			case "error":
				return "", errors.New(rest)
			}
		}
		return "", errors.Join(io.ErrUnexpectedEOF, answers.Err())
	}
}

func (r *eventRun) gocqlWriter(hosts []string) keyWriter {
	session := gocqlSession(r.T, r.cluster.Nodes[0], "", func(c *gocql.ClusterConfig) { c.Hosts = hosts })
	return func(ctx context.Context, key int) (node string, err error) {
		rows := session.Query(keyStatements[key%2], key).IterContext(ctx)
		if host := rows.Host(); host != nil {
			node = host.ConnectAddress().String()
		}
		return node, rows.Close()
	}
}

func httpWriter(url string) keyWriter {
	return func(ctx context.Context, key int) (string, error) {
		body := fmt.Sprintf(`{"cql": %q, "params": [%d]}`, keyStatements[key%2], key)
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
		if err != nil {
			return "", err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return "", err
		}
		text, err := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", response.Status, text)
		}
		return response.Header.Get("X-Node"), errors.Join(err, response.Body.Close())
	}
}

func (r *eventRun) pool(url string) *pgxpool.Pool {
	pool, err := pgxpool.New(r.Context(), url)
	r.ok(err)
	r.Cleanup(pool.Close)
	return pool
}

// addSQLApplication adds a client with a pool and a writer for each URL.
func (r *eventRun) addSQLApplication(name string, hosts []string, urls ...string) {
	a := &application{name: name, hosts: hosts}
	for _, url := range urls {
		pool := r.pool(url)
		a.pools = append(a.pools, pool)
		a.writers = append(a.writers, func(ctx context.Context, key int) (node string, err error) {
			tx, err := beginOrReconnect(ctx, pool)
			if err != nil {
				return "", fmt.Errorf("BEGIN: %w", err)
			}
			defer func() { _ = tx.Rollback(ctx) }() // After a commit, this does nothing.
			if err := tx.QueryRow(ctx, "SELECT listen_address::text FROM system.local").Scan(&node); err != nil {
				return "", err
			}
			node = strings.TrimSuffix(node, "/32")
			return node, r.bank.pay(ctx, tx, key)
		})
	}
	r.apps = append(r.apps, a)
}

// beginOrReconnect has the only retry of these clients: a node may close a session between two transactions.
func beginOrReconnect(ctx context.Context, pool *pgxpool.Pool) (pgx.Tx, error) {
	for idle := pool.Stat().IdleConns(); ; idle-- {
		tx, err := pool.Begin(ctx)
		if err == nil || idle == 0 {
			return tx, err
		}
	}
}

// bankAccounts is large enough for each node to keep some of the row locks.
const bankAccounts = 16

// lockingBank makes payments under row locks, and observes whether these exclude each other. A fault may lose a lock,
// but then only one of its holders may commit, which the sum of the balances shows.
type lockingBank struct {
	holders  [bankAccounts]atomic.Int32
	overlaps atomic.Int32
}

func (b *lockingBank) pay(ctx context.Context, tx pgx.Tx, key int) error {
	account := time.Now().UnixMilli() / 200 % bankAccounts // Transactions of the same moment compete for one row.
	var balance int
	if err := tx.QueryRow(ctx, "SELECT balance FROM accounts WHERE id = $1 FOR UPDATE", account).Scan(&balance); err != nil {
		return fmt.Errorf("FOR UPDATE: %w", err)
	}
	if b.holders[account].Add(1) > 1 {
		b.overlaps.Add(1)
	}
	e2e.Pass(150 * time.Millisecond) // The application works while it holds the lock.
	b.holders[account].Add(-1)
	if _, err := tx.Exec(ctx, "UPDATE accounts SET balance = $1 WHERE id = $2", balance-1, account); err != nil {
		return fmt.Errorf("UPDATE: %w", err)
	}
	if _, err := tx.Exec(ctx, "INSERT INTO payments (k) VALUES ($1)", key); err != nil {
		return fmt.Errorf("INSERT: %w", err)
	}
	return tx.Commit(ctx)
}
