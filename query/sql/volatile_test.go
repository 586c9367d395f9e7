package sql_test

import "testing"

func TestVolatileKeysAreEvaluatedOnce(t *testing.T) {
	c := start(t, 1, 1)[0]
	const rows = " FROM generate_series(1, 3000) n "
	for text, want := range map[string]string{
		"SELECT count(DISTINCT k) FROM (SELECT floor(random() * 50) k" + rows + "GROUP BY floor(random() * 50))": "50",
		"SELECT count(*) FROM (SELECT r, lag(r) OVER () p FROM (SELECT random() r" + rows + "ORDER BY random())) " +
			"WHERE p > r": "0",
	} {
		if got := c.must("%s", text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
