package integration

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestPostgreSQLHabitsGetAHint(t *testing.T) {
	c := open(t)
	for statement, want := range map[string]string{
		"COPY t FROM '/etc/rows.csv'":                "nodedb load",
		"INSERT INTO missing (k, v) VALUES (1, 'a')": "",
		"SELECT FROM WHERE":                          "",
	} {
		_, err := c.Exec(t.Context(), statement)
		got, ok := errors.AsType[*pgconn.PgError](err)
		if !ok {
			t.Errorf("%s: got %v, want an error from the server", statement, err)
		} else if !strings.Contains(got.Hint, want) || want == "" && got.Hint != "" {
			t.Errorf("%s: got the hint %q, want %q", statement, got.Hint, want)
		}
	}
}

func TestUnsupportedSyntaxIsNoSyntaxError(t *testing.T) {
	c := open(t)
	for _, text := range []string{
		"DELETE FROM t WHERE CURRENT OF c",
		"SELECT concat(VARIADIC ARRAY['a'])", "SELECT B'1'",
		"COPY t FROM STDIN WHERE k = 1", "SET TRANSACTION SNAPSHOT 'a'",
	} {
		if got := pgOutcome(t, c, text); !strings.Contains(got, "0A000") || !strings.Contains(got, "not supported") {
			t.Errorf("%s: %s", text, got)
		}
	}
	play(t, c, "SELECT * FROM t FOR", "!42601")
}
