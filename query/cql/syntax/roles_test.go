package syntax

import "testing"

func TestWithoutPasswords(t *testing.T) {
	for text, want := range map[string]string{
		"CREATE ROLE r WITH PASSWORD = 'it''s' AND LOGIN = true":   "CREATE ROLE r WITH PASSWORD = '…' AND LOGIN = true",
		"ALTER USER u WITH HASHED PASSWORD '$2a$10$x' SUPERUSER":   "ALTER USER u WITH HASHED PASSWORD '…' SUPERUSER",
		"create role r with password=$$p$$; and password = secret": "CREATE ROLE …",
		"CREATE ROLE r WITH PASSWORD = 'never closed":              "CREATE ROLE …",
		"SELECT * FROM t WHERE k = 'PASSWORD'":                     "SELECT * FROM t WHERE k = 'PASSWORD'",
	} {
		if got := WithoutPasswords(text); got != want {
			t.Errorf("%s\n  got  %s\n  want %s", text, got, want)
		}
	}
}
