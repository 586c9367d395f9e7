package sim

import "github.com/nodedb/nodedb/node/harness/history"

// folder is a parent that one client gives a file, while another deletes it if it is empty.
type folder struct {
	id            int
	file, pruning request
}

// prune starts those two clients for some new folders.
func (r *productRun) prune(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		r.needTable("folders", "(id int PRIMARY KEY)")
		r.needTable("files", "(id int PRIMARY KEY, folder int REFERENCES "+appSchema+".folders ON DELETE CASCADE)")
		column := "id"
		if s.is("scan") {
			column = "folder"
		}
		for range rounds {
			f, created := &folder{id: r.next()}, make(chan struct{})
			a.folders = append(a.folders, f)
			r.startClient(s, 0, func(c *appClient) {
				c.run("INSERT INTO folders VALUES (%d)", f.id) // if it fails, so does the file
				close(created)
				c.pause()
				f.file.do(func() history.Outcome { return outcomeOf(c.run("INSERT INTO files VALUES (%d, %[1]d)", f.id)) })
			})
			r.startClient(s, 1, func(c *appClient) {
				<-created
				c.pause()
				f.pruning.do(func() history.Outcome { return f.deleteIfEmpty(c, column) })
			})
		}
	})
}

func (f *folder) deleteIfEmpty(c *appClient, column string) history.Outcome {
	return c.transact("BEGIN", func() error {
		if locked, err := c.number("SELECT 1 FROM folders WHERE id = %d FOR UPDATE", f.id); locked == 0 || err != nil {
			return err
		}
		if files, err := c.number("SELECT count(*) FROM files WHERE %s = %d", column, f.id); files > 0 || err != nil {
			return err
		}
		c.pause()
		return c.run("DELETE FROM folders WHERE id = %d", f.id).err
	})
}

// checkFolders requires that each acknowledged file is there, and that each file has its folder.
func (r *productRun) checkFolders(via int) {
	const read = serializable + "; SELECT 'file' FROM files WHERE id = %d; SELECT 'folder' FROM folders WHERE id = %[1]d; COMMIT"
	for _, f := range r.app.folders {
		r.countRequest("a file", &f.file)
		r.countRequest("a pruning", &f.pruning)
		got := r.readApp(via, read, f.id)
		if present := len(got) > 0 && got[0] == "file"; !f.file.allows(present) || present && len(got) == 1 {
			r.failf("wrong outcome", "the file of folder %d was %v, the pruning %v, and the tables have %q", f.id, &f.file, &f.pruning, got)
		}
	}
}
