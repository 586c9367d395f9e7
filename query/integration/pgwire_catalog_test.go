package integration

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// JDBC's ResultSetMetaData and its updatable result sets look each result column up in pg_attribute.
func TestResultColumnsLeadToTheCatalog(t *testing.T) {
	c := open(t)
	says(t, c, `CREATE TABLE "Wide" (z text, "q""x" int, k int PRIMARY KEY); CREATE TABLE keyless (a int, b int)`, "CREATE TABLE")
	const lookup = `SELECT coalesce(max(attrelid::regclass::text || '.' || attname), '-') FROM pg_attribute
		WHERE attrelid = $1 AND attnum = $2`
	for query, want := range map[string]string{
		`SELECT * FROM "Wide"`:                                                            `"Wide".k "Wide".q"x "Wide".z`,
		`SELECT z AS other, k + 1 FROM "Wide" WHERE k = 1`:                                `"Wide".z -`,
		`SELECT v, z FROM t JOIN "Wide" USING (k) ORDER BY 1`:                             `t.v "Wide".z`,
		`SELECT b FROM (SELECT * FROM keyless LIMIT 1) s`:                                 `keyless.b`,
		`SELECT v FROM t UNION ALL SELECT z FROM "Wide"`:                                  `-`,
		`WITH RECURSIVE r AS (SELECT k FROM t UNION SELECT k / 2 FROM r) SELECT k FROM r`: `-`,
		`SELECT writetime(v) FROM t`:                                                      `-`,
		`SELECT cluster_name FROM system.local ORDER BY length(key)`:                      `-`,
	} {
		var got []string
		for _, f := range eval.Must(c.PgConn().Prepare(t.Context(), "", query, nil)).Fields {
			rows := eval.Must(c.Query(t.Context(), lookup, f.TableOID, f.TableAttributeNumber))
			got = append(got, eval.Must(pgx.CollectOneRow(rows, pgx.RowTo[string])))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: the columns are %s, want %s", query, got, want)
		}
	}
}
