package manual

import "github.com/nodedb/nodedb/node/harness/e2e"

// viewIsBuilt waits until a materialized view can be read.
func viewIsBuilt(view string) func(*e2e.Typist) {
	return func(p *e2e.Typist) { p.Until(`nodedb shell -e "SELECT * FROM ` + view + `"`) }
}

func init() {
	scenes["docs/concepts/choosing-a-table.md"] = scene{
		setup:  func(p *e2e.Typist) { p.Write("cat.jpg", "not really a cat") },
		before: events{"FROM app.ranking": viewIsBuilt("app.ranking")},
	}
	scenes["docs/developing/views.md"] = scene{before: events{"FROM ks.best": viewIsBuilt("ks.best")}}
	scenes["docs/developing/load-and-unload.md"] = scene{setup: func(p *e2e.Typist) {
		p.Enter(`printf 'id,name,born\n3,Edsger,11/05/1930\n' | gzip >jan.csv.gz`,
			`printf 'id,name,born\n4,Barbara,07/11/1939\n' | gzip >feb.csv.gz`)
		p.Exports += `mysql() { printf 'id\tname\tborn\n5\tAlan\t1912-06-23\n'; }` + "\n"
	}}
}
