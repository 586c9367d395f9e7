package integration

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/changes/undo"
)

// cascades requires that an undo names the tables that a DELETE has reached, and that its advice undoes only that.
func (s httpShop) cascades() {
	for _, table := range []string{
		"parent (id int PRIMARY KEY)",
		"child (id int PRIMARY KEY, up int REFERENCES parent ON DELETE CASCADE)",
		"grandchild (id int PRIMARY KEY, up int REFERENCES child ON DELETE SET NULL)",
		"unreached (id int PRIMARY KEY, up int REFERENCES parent ON DELETE CASCADE)",
	} {
		s.query("CREATE TABLE "+table+" WITH (history = '1d')", "", `"CREATE TABLE"`)
	}
	s.query("CREATE TABLE forgetful (id int PRIMARY KEY, up int REFERENCES parent ON DELETE SET DEFAULT)", "", `"CREATE TABLE"`)
	s.query("INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (10, 1), (20, 2); "+
		"INSERT INTO grandchild VALUES (100, 10)", "", `"INSERT 0 1"`)
	request := `{"deletions":true,"from":"` + time.Now().Format(time.RFC3339Nano) + `"}`
	s.query("DELETE FROM parent WHERE id = 1", "", `"DELETE 1"`)
	s.query("DELETE FROM child WHERE id = 20", "", `"DELETE 1"`)

	s.post("/v1/undo/parent?database=shop&dry-run", request, `"dry_run":true`)
	report := strings.TrimSpace(s.post("/v1/undo/parent?database=shop", request, `"restored":1`))
	var last undo.UndoLine
	if err := json.Unmarshal([]byte(report[strings.LastIndex(report, "\n")+1:]), &last); err != nil || last.Summary == nil {
		s.Fatal(report, err)
	}
	var named []string
	for _, out := range last.Summary.LeftOut {
		if named = append(named, out.Table); out.Request == nil {
			continue
		}
		body, err := json.Marshal(out.Request)
		if err != nil {
			s.Fatal(err)
		}
		s.post("/v1/undo/"+out.Table, string(body), `"summary"`)
	}
	if slices.Sort(named); !slices.Equal(named, []string{"shop.child", "shop.forgetful", "shop.grandchild"}) {
		s.Errorf("the undo names %q: %s", named, report)
	}
	s.query("SELECT c.id, g.up FROM child c, grandchild g", "", `[{"id":10,"up":10}]`)

	request = `{"from":"` + time.Now().Format(time.RFC3339Nano) + `"}`
	s.query("TRUNCATE parent CASCADE", "", "TRUNCATE")
	s.post("/v1/undo/shop.parent", request, "nodedb undo shop.public.grandchild ")
}

// cascadesInACycle deletes a chain that alternates between two tables.
func (s httpShop) cascadesInACycle() {
	s.query("CREATE TABLE hen (id int PRIMARY KEY, up int) WITH (history = '1d')", "", `"CREATE TABLE"`)
	s.query("CREATE TABLE egg (id int PRIMARY KEY, up int REFERENCES hen ON DELETE CASCADE) WITH (history = '1d')", "", `"CREATE TABLE"`)
	s.query("INSERT INTO hen SELECT g, nullif(g - 1, 0) FROM generate_series(1, 3) g; "+
		"INSERT INTO egg SELECT id, id FROM hen", "", `"INSERT 0 3"`)
	s.query("ALTER TABLE hen ADD FOREIGN KEY (up) REFERENCES egg ON DELETE CASCADE", "", `"ALTER TABLE"`)
	request := `{"from":"` + time.Now().Format(time.RFC3339Nano) + `"}`
	s.query("DELETE FROM hen WHERE id = 1", "", `"DELETE 1"`)
	s.post("/v1/undo/shop.hen", request, "nodedb undo shop.public.egg ")
}

// cascadesOfAnUpdate changes a referenced key.
func (s httpShop) cascadesOfAnUpdate() {
	s.query("CREATE TABLE team (id int PRIMARY KEY) WITH (history = '1d')", "", `"CREATE TABLE"`)
	s.query("CREATE TABLE player (id int PRIMARY KEY, up int REFERENCES team ON UPDATE CASCADE) WITH (history = '1d')", "", `"CREATE TABLE"`)
	s.query("INSERT INTO team VALUES (1); INSERT INTO player VALUES (10, 1)", "", `"INSERT 0 1"`)
	from := time.Now().Format(time.RFC3339Nano)
	s.query("UPDATE team SET id = 2", "", `"UPDATE 1"`)
	request := `{"from":"` + from + `","to":"` + time.Now().Format(time.RFC3339Nano) + `"}`
	s.post("/v1/undo/shop.team", request, `repeat this undo for the skipped rows.","command":"nodedb undo shop.public.player `)
	s.post("/v1/undo/shop.player", request, `"summary"`)
	s.post("/v1/undo/shop.team", request, `"deleted":1`)
	s.query("SELECT t.id, up FROM team t, player", "", `[{"id":1,"up":1}]`)
}
