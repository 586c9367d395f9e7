package integration

import "testing"

// The choice of SQL depends on what a query calls, and not on how the arguments are written.
func TestFallbackForFunctionsOfBothLanguages(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE n (k int PRIMARY KEY, x double, s text)")
	c.must("INSERT INTO n (k, x) VALUES (1, 1.256)")
	for text, want := range map[string]string{
		"SELECT round(avg(x), 2) FROM n":           "1.26",
		"SELECT round(avg(x), 1 + 1) FROM n":       "1.26",
		"SELECT floor(x * 2) FROM n":               "2",
		"SELECT floor(x + 1) FROM n":               "2",
		"SELECT cast('2024-02-29' AS date) FROM n": "2024-02-29",
	} {
		if got := c.must("%s", text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	c.refuses("SELECT round(null) FROM n", nil, "Ambiguous call")
	c.refuses("SELECT round(x, 2) FROM missing", nil, "table ks.missing does not exist")
	c.refuses("SELECT round(x) FROM n WHERE s = 'a'", nil, "ALLOW FILTERING")
	c.refuses("SELECT k FROM n WHERE k = 'order by'", nil, "Invalid STRING constant")
}
