package integration

import "testing"

// PostgreSQL would drop the foreign key, which it has tied to the older index.
func TestAForeignKeyOutlivesOneOfTwoEqualKeys(t *testing.T) {
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must(`CREATE TABLE parents (id int NOT NULL, CONSTRAINT older UNIQUE (id)); ALTER TABLE parents ADD PRIMARY KEY (id);
		CREATE TABLE children (id int PRIMARY KEY, parent int REFERENCES parents (id))`)
	c.notices = nil
	if c.must("ALTER TABLE parents DROP CONSTRAINT older CASCADE"); len(c.notices) == 0 {
		t.Error("no warning says that the foreign key stays")
	}
	c.want("INSERT INTO children VALUES (1, 1) ON CONFLICT DO NOTHING", "23503")
}
