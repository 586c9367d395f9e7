package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

func TestSettingsOfADatabase(t *testing.T) {
	const (
		allow = "ALTER DATABASE shop SET allow_lost_updates = on"
		show  = "SELECT current_setting('allow_lost_updates') || ' ' || current_setting('timezone')"
	)
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").want("CREATE DATABASE shop", "CREATE DATABASE")
	other := connect(t, e, "shop")
	other.want("CREATE TABLE t (k int PRIMARY KEY, n int)", "CREATE TABLE")
	other.want("INSERT INTO t VALUES (1, 0)", "INSERT")
	loadAndSave := func() error {
		c := connect(t, e, "shop")
		c.want("BEGIN", "BEGIN")
		defer c.want("ROLLBACK", "ROLLBACK")
		c.want("SELECT n FROM t WHERE k = 1", "SELECT")
		other.want("UPDATE t SET n = n + 1", "UPDATE")
		_, err := c.run("UPDATE t SET n = 7 WHERE k = 1")
		return err
	}
	if err := loadAndSave(); err == nil || !strings.Contains(err.Error(), allow) {
		t.Fatalf("the default gives %v, want an error that names the setting", err)
	}
	other.want(allow, "ALTER DATABASE")
	if err := loadAndSave(); err != nil {
		t.Fatal(err)
	}

	other.want("ALTER DATABASE shop SET TIME ZONE 'Asia/Tokyo'", "ALTER DATABASE")
	other.want("SELECT setconfig::text FROM pg_db_role_setting", "{TimeZone=Asia/Tokyo,allow_lost_updates=on}")
	other.want(show, "off UTC")
	c := connect(t, e, "shop")
	c.want("SET allow_lost_updates = off", "SET")
	c.want(show, "off Asia/Tokyo")
	c.want("RESET ALL", "RESET")
	c.want(show, "on Asia/Tokyo")
	c.want("ALTER DATABASE shop SET allow_lost_updates = maybe", "22023")
	c.want("ALTER DATABASE shop SET nothing = 1", "42704")
	c.want("ALTER DATABASE shop SET transaction_read_only = on", "0A000")
	c.want("ALTER DATABASE shop RESET timezone", "ALTER DATABASE")
	connect(t, e, "shop").want(show, "on UTC")
	c.want("ALTER DATABASE shop RESET ALL", "ALTER DATABASE")
	connect(t, e, "shop").want(show, "off UTC")
}
