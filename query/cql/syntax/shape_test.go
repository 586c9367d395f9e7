package syntax

import (
	"strings"
	"testing"
)

func TestAppendShape(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT * FROM t WHERE k = 'it''s' AND c=-1.5 LIMIT 3;": "SELECT * FROM t WHERE k = ? AND c=? LIMIT 3; | it's, -1.5",
		"INSERT INTO t (a, b) VALUES (TRUE, 0x01) USING TTL 5":  "INSERT INTO t (a, b) VALUES (?, ?) USING TTL 5 | true, 0x01",
		"INSERT INTO t (a) VALUES (now(), null, 3)":             "INSERT INTO t (a) VALUES (now(), null, ?) | 3",
		"UPDATE t SET n = n + 1 /* = 5 */ WHERE k = 3":          "UPDATE t SET n = n + 1 /* = 5 */ WHERE k = ? | 3",
		"INSERT INTO t (a, b) VALUES (1, [2])":                  "",
		"INSERT INTO t (a) VALUES (1) USING TIMESTAMP 2":        "",
		"UPDATE t SET n = 1 + 2 WHERE k = 3":                    "",
		"DELETE FROM t WHERE k = 1 AND c = ?":                   "",
		"DELETE FROM t WHERE k = 1 AND c = :c":                  "",
		"SELECT * FROM t WHERE k = 1 AND c = 'open":             "",
		"ALTER ROLE r WITH PASSWORD = 'secret'":                 "",
	} {
		shape, constants := AppendShape(nil, nil, text)
		var got string
		if len(constants) > 0 {
			var texts []string
			for _, c := range constants {
				texts = append(texts, c.Text)
			}
			got = string(shape) + " | " + strings.Join(texts, ", ")
		}
		if got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}
