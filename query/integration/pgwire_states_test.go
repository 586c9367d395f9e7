package integration

import "testing"

// CQL has one code for all of these errors, so the SQLSTATE comes from their reason.
func TestStatesOfCQLErrors(t *testing.T) {
	c := open(t)
	says(t, c, "CREATE TABLE reasons (k int, c int, d date, PRIMARY KEY (k, c)) WITH comment = ''", "CREATE TABLE")
	says(t, c, "CREATE TYPE reason (a int)", "CREATE TYPE")
	says(t, c, "SET language = auto", "SET")
	for text, state := range map[string]string{
		"INSERT INTO reasons (k, nope) VALUES (1, 1) USING TTL 1":          "42703",
		`INSERT INTO "no such table" (k) VALUES (1) USING TTL 1`:           "42P01",
		"INSERT INTO reasons (k, k) VALUES (1, 1) USING TTL 1":             "42701",
		"INSERT INTO reasons (k, c) VALUES (1) USING TTL 1":                "42601",
		"INSERT INTO reasons (k) VALUES (1) USING TTL 1":                   "23502",
		"INSERT INTO reasons (k, c) VALUES (null, 1) USING TTL 1":          "23502",
		"INSERT INTO reasons (k, c) VALUES (1, 3000000000) USING TTL 1":    "22003",
		"INSERT INTO reasons (k, c) VALUES (1, 'one') USING TTL 1":         "22P02",
		"INSERT INTO reasons (k, c) VALUES (1, true) USING TTL 1":          "42804",
		"INSERT INTO reasons (k, c) VALUES (1, nope(1)) USING TTL 1":       "42883",
		"INSERT INTO reasons (k, c) VALUES (1, (nope) 1) USING TTL 1":      "42000",
		"INSERT INTO reasons (k, c) VALUES (1, 1 / 0) USING TTL 1":         "22012",
		"INSERT INTO reasons (k, c, d) VALUES (1, 1, 'never') USING TTL 1": "22007",
		"ALTER KEYSPACE nope WITH durable_writes = true":                   "3F000",
		"CREATE TYPE reason (a int)":                                       "42710",
		"CREATE TYPE other (a frozen<nope>)":                               "42704",
		"DROP TYPE nope":                                                   "42704",
	} {
		says(t, c, text, state)
	}
}
