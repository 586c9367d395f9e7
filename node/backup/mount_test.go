package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestMountAnswersQueriesAndRefusesWrites(t *testing.T) {
	t.Parallel()
	c, place, scratch := startCluster(t), t.TempDir(), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, v text)"+withLog, "INSERT INTO ks.t (k, v) VALUES (1, 'tea')",
		"CREATE MATERIALIZED VIEW ks.m AS SELECT * FROM ks.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)")
	c.mustCommand("backup", place)
	must(t, os.MkdirAll(filepath.Join(scratch, mountPrefix+"1", "mounted"), 0o700)) // of a mount that was killed

	ctx, unmount := context.WithCancel(t.Context())
	defer unmount()
	o := MountOptions{ReadOptions: ReadOptions{Scratch: scratch}, Listen: "127.0.0.1"}
	must(t, Destination{destination.Folder(place)}.Mount(ctx, o, func(m Mounted) error {
		defer unmount()
		useMountByCQL(t, m)
		useMountBySQL(t, m)
		useMountByHTTP(t, m.HTTP, m.User+":"+m.Password+"@")
		useMountByHTTP(t, m.HTTP, "")
		return nil
	}))
	if left, err := os.ReadDir(scratch); len(left) > 0 || err != nil {
		t.Errorf("the mount has left %v: %v", left, err)
	}
}

// The indexes of DynamoDB's tables are views that system.built_views does not list, and their TTL must not empty a mount.
func TestMountKeepsExpiredItems(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	const sweeps = 5 * time.Second
	watchMount := testscale.AtLeast(testscale.Campaign) // it takes 15 s to let the item expire
	expiry := time.Now().Add(time.Hour)
	if watchMount {
		expiry = time.Now().Add(2 * sweeps)
	}
	c.exec(strings.Replace(oneReplica, " ks ", " dynamo ", 1),
		`CREATE TABLE dynamo.things (pk text PRIMARY KEY, item json) WITH transactional_mode = 'mixed_reads' AND `+
			`dynamodb = '{"version": 1, "key": [{"name": "p", "type": "S"}], "ttl": "until"}'`,
		fmt.Sprintf(`INSERT INTO dynamo.things (pk, item) VALUES ('tea', '{"until": %d}')`, expiry.Unix()))
	c.mustCommand("backup", place)
	ctx, unmount := context.WithTimeout(t.Context(), time.Minute)
	defer unmount()
	o := MountOptions{ReadOptions: ReadOptions{Scratch: t.TempDir()}, Listen: "127.0.0.1"}
	must(t, Destination{destination.Folder(place)}.Mount(ctx, o, func(m Mounted) error {
		defer unmount()
		if watchMount {
			<-time.After(time.Until(expiry) + sweeps) // nothing tells that no sweep will come
		}
		client, err := wire.Dial(ctx, m.CQL, wire.ClientOptions{User: m.User, Password: m.Password})
		must(t, err)
		defer func() { _ = client.Close() }()
		result, err := client.Query(ctx, "SELECT pk FROM dynamo.things", nil)
		if err == nil && result.RowCount != 1 {
			t.Errorf("the mount has %d items", result.RowCount)
		}
		return err
	}))
}

const mountRefusal = "read-only mount of backup"

func useMountByCQL(t *testing.T, m Mounted) {
	client, err := wire.Dial(t.Context(), m.CQL, wire.ClientOptions{User: m.User, Password: m.Password})
	must(t, err)
	defer func() { _ = client.Close() }()
	for _, statement := range []string{
		"INSERT INTO ks.t (k) VALUES (2)", "UPDATE ks.t SET v = 'x' WHERE k = 1 IF EXISTS", "TRUNCATE ks.t", "DROP KEYSPACE ks",
		"BEGIN BATCH DELETE FROM ks.t WHERE k = 1; APPLY BATCH", "CREATE TABLE ks.u (k int PRIMARY KEY)", "CREATE ROLE ann",
	} {
		_, err := client.Query(t.Context(), statement, nil)
		wantError(t, err, mountRefusal)
	}
	for _, statement := range []string{"USE ks", "DESCRIBE TABLE ks.t", "SELECT * FROM ks.m WHERE v = 'tea'"} {
		_, err := client.Query(t.Context(), statement, nil)
		must(t, err)
	}
}

func useMountBySQL(t *testing.T, m Mounted) {
	conn, err := pgx.Connect(t.Context(), "postgres://"+m.User+":"+m.Password+"@"+m.Postgres+"/ks?sslmode=disable")
	must(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	for _, statement := range []string{
		"DELETE FROM ks.t WHERE k = 1", "INSERT INTO ks.t (k, v) SELECT k + 1, v FROM ks.t", "CREATE TABLE ks.u AS SELECT * FROM ks.t",
		"ALTER TABLE ks.t ADD COLUMN n int",
	} {
		_, err := conn.Exec(t.Context(), statement)
		wantError(t, err, mountRefusal)
	}
	_, err = conn.PgConn().CopyFrom(t.Context(), strings.NewReader("5\tx\n"), "COPY ks.t FROM STDIN")
	wantError(t, err, mountRefusal)
	_, err = conn.Exec(t.Context(), "BEGIN; SET TIME ZONE 'UTC'; SELECT 1; COMMIT")
	must(t, err)
	var all string
	if err := conn.QueryRow(t.Context(), "SELECT string_agg(k || v, ',') FROM ks.t").Scan(&all); err != nil || all != "1tea" {
		t.Errorf("the mount has the rows %q: %v", all, err)
	}
}

func useMountByHTTP(t *testing.T, addr, login string) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, c := range [][3]string{
		{"/v1/query", `{"cql": "SELECT v FROM ks.t"}`, "tea"},
		{"/v1/query", `{"cql": "DELETE FROM ks.t WHERE k = 1"}`, mountRefusal},
		{"/v1/load/ks/t?format=csv", "k,v\n3,x\n", mountRefusal},
		{"/write?db=ks", "cpu load=1", mountRefusal},
		{"/v1/restore/ks/t", "", mountRefusal},
		{"/v1/drain", "", mountRefusal},
	} {
		if login == "" {
			c[2] = "authentication is required"
		}
		answer, err := client.Post("http://"+login+addr+c[0], "application/json", strings.NewReader(c[1]))
		must(t, err)
		body, err := io.ReadAll(answer.Body)
		must(t, answer.Body.Close())
		if err != nil || !strings.Contains(string(body), c[2]) {
			t.Errorf("POST %s: %s %s, want %q: %v", c[0], answer.Status, body, c[2], err)
		}
	}
}

func TestInnerPortAcceptsOnlyItsOwnProcess(t *testing.T) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	l := newInnerListener(port)
	outer, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	defer func() { _ = errors.Join(outer.Close(), l.Close()) }()
	go func() {
		if inner, err := l.dial(t.Context()); err == nil {
			_, _ = inner.Write([]byte("inner")) // The test reads it.
			_ = inner.Close()
		}
	}()
	_, err = outer.Write([]byte("outer"))
	must(t, err)
	first, err := l.Accept()
	must(t, err)
	if got, err := io.ReadAll(io.LimitReader(first, 5)); string(got) != "inner" {
		t.Errorf("the first connection has %q: %v", got, err)
	}
}
