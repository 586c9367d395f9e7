package integration

import "testing"

// A scan computes CQL's functions and parts of columns. No name or constant is read as anything else on the way.
func TestSelectorsOfCQL(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must(`CREATE TABLE odd (k int PRIMARY KEY, "A""; b" text, m map<text, int>)`)
	c.must(`INSERT INTO odd (k, "A""; b", m) VALUES (1, 'x', {'it''s': 7}) USING TIMESTAMP 5`)
	if got := c.must(`(SELECT writetime("A""; b") + m['it''s'] FROM odd WHERE "A""; b" = 'x')`); got != "12" {
		t.Errorf("got %s", got)
	}
	for _, selector := range []string{"writetime()", "writetime(1)", "ttl(m, k)", "ks.ttl(m)", "ttl(toJson(m))"} {
		c.refuses("(SELECT "+selector+" FROM odd)", nil, "requires one column")
	}
}
