package node

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestStatisticsShowKeysOnlyToReaders(t *testing.T) {
	c := config.Default()
	c.Data, c.Authenticator, c.Authorizer = "data", "PasswordAuthenticator", "CassandraAuthorizer"
	placeAt(c, "127.0.74.9")
	made := make(chan string, 1)
	n, err := startInstance(t.Context(), Options{
		Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler),
		Administrator: func(name, _ string) { made <- name }, Fatal: func(err error) { t.Error(err) },
	})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	defer func() { check(n.Close(context.Background())) }()
	rows := func(role, statement string) int {
		t.Helper()
		params := &query.Params{Level: consistency.One, Timestamp: query.NoTimestamp}
		res, err := n.Engine().Query(t.Context(), &query.Session{Identity: role}, statement, params)
		check(err)
		return res.RowCount
	}
	admin := <-made
	for _, statement := range []string{
		"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (p text, q int, c int, PRIMARY KEY ((p, q), c))",
		"INSERT INTO k.t (p, q, c) VALUES ('secret', 7, 0)",
		"DELETE FROM k.t WHERE p = 'secret' AND q = 7 AND c IN (1, 2, 3)",
		"SELECT * FROM k.t WHERE p = 'secret' AND q = 7",
		"CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true",
		"GRANT SELECT ON system.top_partitions TO ann",
	} {
		rows(admin, statement)
	}
	table, _ := n.cluster.Catalog().Table("k", "t")
	check(n.purger.Load().SweepNow(t.Context(), table.Storage))
	for _, from := range []string{
		"system_views.disk_usage WHERE uncompressed_live_bytes > 0 AND uncompressed_dead_bytes > 0",
		"system_views.max_partition_size WHERE mebibytes = 1",
		"system_views.tombstones_per_read WHERE p99th = 3",
		"system.top_partitions WHERE top_type = 'TOMBSTONES' AND top = [('secret:7', 3)]",
	} {
		if got := rows(admin, "SELECT * FROM "+from+" AND keyspace_name = 'k' ALLOW FILTERING"); got != 1 {
			t.Errorf("%s has %d rows", from, got)
		}
	}
	for _, mayRead := range []bool{false, true} {
		if mayRead {
			rows(admin, "GRANT SELECT ON k.t TO ann")
		}
		url := "http://" + n.log.Addresses.Book().Own().HTTP + "/v1/node/tables"
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
		check(err)
		request.Close = true
		request.SetBasicAuth("ann", "ann")
		response, err := http.DefaultClient.Do(request)
		check(err)
		body, err := io.ReadAll(response.Body)
		check(err)
		check(response.Body.Close())
		cql := rows("ann", "SELECT * FROM system.top_partitions")
		sql := rows("ann", "SELECT t.top_type FROM system.top_partitions t JOIN system.local l ON true")
		if (cql > 0) != mayRead || sql != cql || strings.Contains(string(body), "secret") != mayRead {
			t.Errorf("with SELECT %t: %d and %d rows, and %s", mayRead, cql, sql, body)
		}
	}
}
