package cli

import (
	"strings"
	"testing"
)

func TestShellNamesItsSpellingOfOtherShellsFlags(t *testing.T) {
	for _, c := range []struct{ typed, hint, right string }{
		{"-h db1 -U ann -c x", "-U: use -u NAME\nnodedb: unknown flag -c: use -e", "-h db1 -u ann -e x"},
		{"-hdb1", "--host HOST", "--host db1"},
		{"-P 3306", "--host HOST:PORT", "--host db1:9042"},
		{"--port=9042", "--host HOST:PORT", "--host db1:9042"},
		{"-U ann -p 5432", "-p is the password", "-u ann --host db1:9042"},
		{"-uroot -psecret", "a space between -p and", "-u root -p secret"},
		{"-u root -p", "prompts for the password", "-u root"},
		{"-D shop", "-d DATABASE", "-d shop"},
		{"-At", "--format csv", "--format csv"},
		{"-csv", "--format csv", "--format csv"},
		{"--force", "--continue-on-error", "--continue-on-error -v a=1 --set b=2"},
		{"--bail", "leave it out", "--stop-on-error"},
		{"--ssl", "--tls-ca FILE", "--tls-ca ca.crt"},
		{"postgres://ann:secret@db1/shop", "accepts no URL", "--host db1 -u ann -d shop"},
		{"-formt csv", "did you mean --format", "--format csv"},
	} {
		_, err := parse(t, strings.Fields("nodedb shell "+c.typed)...)
		if err == nil || !strings.Contains(err.Error(), c.hint) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", c.typed, err)
		}
		if _, err := parse(t, strings.Fields("nodedb shell "+c.right)...); err != nil {
			t.Errorf("%s: %v", c.right, err)
		}
	}
}
