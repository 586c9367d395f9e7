package doctor

import (
	"regexp"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// earliestFrozen is a day before the first release. An earlier default cannot be the time of a CREATE TABLE.
const earliestFrozen = "2026-11-01"

var (
	constantDay  = regexp.MustCompile(`^'(\d{4}-\d\d-\d\d)[^']*'(::[a-z ]+)?$`)
	constantTime = regexp.MustCompile(`^'\d\d:\d\d:[0.]*[1-9]`) // people choose whole minutes
)

// mayBeFrozen reports whether a column's default looks like the time at which it was declared.
func mayBeFrozen(c *schema.Column, now time.Time) bool {
	if c.Type.Kind == types.Time {
		return constantTime.MatchString(c.DefaultSQL())
	}
	if c.Type.Kind != types.Date && c.Type.Kind != types.Timestamp && !c.Type.HasMicros() {
		return false
	}
	latest := now.AddDate(0, 0, 2).Format(time.DateOnly) // 'tomorrow', in any time zone
	day := constantDay.FindStringSubmatch(c.DefaultSQL())
	return day != nil && day[1] >= earliestFrozen && day[1] <= latest
}

func (d *Diagnosis) frozenDefaults(catalog *schema.Catalog) {
	d.Checks = append(d.Checks, "frozen-default")
	tables, _ := catalog.TablesNamed(nil) // it fails only for a name
	for _, t := range tables {
		for _, c := range t.Columns {
			if mayBeFrozen(c, time.Now()) {
				d.check("frozen-default", true, Warning, t.Keyspace+"."+t.Name+"."+c.Name,
					"has the constant default "+c.DefaultSQL()+", which may be a ('now'::text) that a release before 0.7.0 computed only once",
					"If each row should get its own time, run ALTER TABLE … ALTER COLUMN … SET DEFAULT now(), and check the existing rows.")
			}
		}
	}
}
