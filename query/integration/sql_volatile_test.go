package integration

import "testing"

func TestVolatileArgumentsAreEvaluatedOnce(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const coin, rows = "floor(random() * 2)", " FROM generate_series(1, 3000) n "
	for text, want := range map[string]string{
		"SELECT count(CASE " + coin + " WHEN 0 THEN 'a' WHEN 1 THEN 'b' END)" + rows:                              "3000",
		"SELECT count(CASE " + coin + " + n WHEN n THEN (SELECT n) WHEN n + 1 THEN 0 END)" + rows:                 "3000",
		"SELECT count(*)" + rows + "WHERE nullif(" + coin + ", 0) = 0":                                            "0",
		"SELECT count(CASE WHEN n > 1 THEN nullif(random() / (n - 1), -1) END)" + rows:                            "2999",
		"SELECT count(k) FROM (SELECT CASE " + coin + " WHEN 0 THEN 1 WHEN 1 THEN 2 END k" + rows + "GROUP BY 1)": "2",
		"SELECT count(DISTINCT k) FROM (SELECT floor(random() * 50) k" + rows + "GROUP BY floor(random() * 50))":  "50",
		"SELECT count(*) FROM (SELECT r, lag(r) OVER () p FROM (SELECT random() r" + rows + "ORDER BY random())) " +
			"WHERE p > r": "0",
	} {
		if got := c.must("%s", text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
