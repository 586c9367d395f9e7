package e2e

func init() {
	scenes["docs/developing/idempotency.md"] = scene{setup: func(p *typist) {
		p.enter(`nodedb shell -e "CREATE TABLE shop.hits (page int PRIMARY KEY, n counter)"`)
	}}
	scenes["docs/developing/load-and-unload.md"] = scene{
		replace: []string{`mysql -B -e "SELECT * FROM people" shop`, `tr , '\t' <people.csv`},
	}
}
