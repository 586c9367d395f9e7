package sim

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// addColdDisk gives a machine the tablespace cold. Every third machine lacks it.
func addColdDisk(m *machine, c *config.Config) {
	if m.i%3 == 0 {
		return
	}
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if err := disk.MakeDir(m.disk.mu.mem, "/cold"); err != nil {
		panic(err) // memory does not fail
	}
	c.Tablespaces = []string{"cold=/cold"}
}

// tablespace moves a table, and the old windows of the series tables. Unless it waits, later steps meet the moves.
func (r *productRun) tablespace(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		r.ddl(model.Accept, "ALTER TABLE %s WITH tablespace = '%s'", t.FullName(), s.text("to"))
		if x := r.liveSeries(); x != nil {
			for _, t := range x.tables() {
				if r.definition(r.usable()[0], t).Series != nil {
					r.ddl(model.Accept, "ALTER TABLE %s WITH tablespace = '%s' AND tablespace_after = '1s'", t.FullName(), s.text("to"))
				}
			}
		}
		for _, i := range r.usable() {
			r.admin(i, "POST /v1/flush")
		}
		if s.is("wait") {
			r.awaitMoves(r.coordinator(s))
		}
		return stepRan
	})
}

func (r *productRun) awaitMoves(via int) {
	r.await("tablespaces", time.Minute, func() string {
		var all api.Tablespaces
		body := r.admin(via, "GET /v1/tablespaces")
		unsettled := func(t api.Tablespace) bool { return t.State != "ok" && t.State != "missing" }
		if json.Unmarshal([]byte(body), &all) != nil || slices.ContainsFunc(all.Tablespaces, unsettled) {
			return body
		}
		return ""
	})
}
