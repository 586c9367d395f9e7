package syntax

import (
	"strings"
	"testing"
)

func TestServiceLevelsAndTimeoutsAreFormatted(t *testing.T) {
	for _, want := range []string{
		"CREATE SERVICE LEVEL IF NOT EXISTS 'l' WITH shares = 1 AND timeout = 5s AND workload_type = 'batch'",
		"ALTER SERVICE LEVEL IF EXISTS 'l' WITH timeout = null", "DROP SERVICE LEVEL IF EXISTS 'l'",
		"ATTACH SERVICE LEVEL 'l' TO 'r'", "DETACH SERVICE LEVEL FROM 'r'",
		"LIST SERVICE LEVEL 'l'", "LIST ALL SERVICE LEVELS", "LIST ALL ATTACHED SERVICE LEVELS",
		"LIST ATTACHED SERVICE LEVEL OF 'r'", "LIST EFFECTIVE SERVICE LEVEL OF 'r'",
		"SELECT timeout FROM service USING TIMEOUT 5s", "TRUNCATE t USING TIMEOUT ?",
		"UPDATE t USING TIMEOUT ? AND TTL ? AND TIMESTAMP ? SET v = 1 WHERE k = 1",
	} {
		for _, text := range []string{want, strings.NewReplacer("SERVICE ", "service_", "'l'", "L").Replace(want)} {
			parsed, err := Parse(text)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if got := Format(parsed.Statement); got != want {
				t.Errorf("%s: got %s", text, got)
			}
		}
	}
}
