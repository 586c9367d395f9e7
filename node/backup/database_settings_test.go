package backup

import (
	"slices"
	"testing"
)

func TestRestoreKeepsTheSettingsOfADatabase(t *testing.T) {
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	c.connect("system").do("CREATE DATABASE shop")
	c.connect("shop").do("CREATE TABLE t (k int PRIMARY KEY)", "ALTER DATABASE shop SET allow_lost_updates = on",
		`ALTER DATABASE shop SET search_path = "$user", "a, b", "default", public`, "ALTER DATABASE shop SET app.name = 'it''s'",
		"ALTER DATABASE shop SET app.empty = ''", "ALTER DATABASE shop SET timezone = 'Asia/Tokyo'")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "copy", place, "shop")
	if got, want := c.catalog().SettingsOf("copy"), c.catalog().SettingsOf("shop"); len(got) != 5 || !slices.Equal(got, want) {
		t.Errorf("restored %q, want %q", got, want)
	}
}
