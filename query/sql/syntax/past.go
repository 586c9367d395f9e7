package syntax

import "strings"

// SystemTime says that tables are read as they were at a time, or that the versions of their rows are read.
type SystemTime struct {
	Versions bool
	From, To *Expr // only To without Versions; neither for ALL
}

func (p *parser) isAsOfSystemTime() bool { return p.is("as", "of", "system", "time") }

// asOfSystemTime reads the clause that follows the tables of FROM, if it comes.
func (p *parser) asOfSystemTime() *SystemTime {
	if !p.accept("as", "of", "system", "time") {
		return nil
	}
	p.evident = true
	s := &SystemTime{To: p.above(levelMembership)}
	if p.is(",") || p.isJoin() || p.is("on") {
		p.failf("AS OF SYSTEM TIME follows the last table of FROM, and applies to all of them; " +
			"for one table, write FOR SYSTEM_TIME AS OF after its name")
	}
	return s
}

// checkTimes refuses a set operation that seems to be read as of a time, while one of its sides would read the present.
func (p *parser) checkTimes(q *Query) {
	if q.Left.hasTime() && q.Right.lacksTime() || q.Right.hasTime() && q.Left.lacksTime() {
		p.failf("AS OF SYSTEM TIME applies to one SELECT, so the other side of %s would read the present. Give each side a time, "+
			"or, to compare the past with the present, write FOR SYSTEM_TIME AS OF after the table", strings.ToUpper(q.Op))
	}
}

// hasTime reports whether a SELECT, or a side of a set operation, has AS OF SYSTEM TIME.
func (q *Query) hasTime() bool {
	return q != nil && (q.Select != nil && q.Select.Time != nil || q.Left.hasTime() || q.Right.hasTime())
}

// lacksTime reports whether a FROM of the query has a table that is given no time.
func (q *Query) lacksTime() bool {
	return q != nil && (q.Select != nil && q.Select.Time == nil && q.Select.From.lacksTime() || q.Left.lacksTime() || q.Right.lacksTime())
}

func (f *From) lacksTime() bool {
	return f != nil && (f.Name != "" && f.Calls == nil && f.Time == nil || f.Query.lacksTime() || f.Left.lacksTime() || f.Right.lacksTime())
}

// forSystemTime reads the clause that follows one table or its alias, if it comes.
func (p *parser) forSystemTime(f *From) {
	if !p.is("for", "system_time") {
		return
	}
	if p.evident = true; f.Name == "" || f.Calls != nil || f.Time != nil {
		p.failf("FOR SYSTEM_TIME can be applied only to a table or a view, and only once")
	}
	f.Time = &SystemTime{Versions: true}
	switch p.expect("for", "system_time"); {
	case p.accept("as", "of"):
		f.Time.Versions, f.Time.To = false, p.above(levelMembership)
	case p.accept("between"):
		f.Time.From = p.above(levelMembership)
		p.expect("and")
		f.Time.To = p.above(levelMembership)
	case !p.accept("all"):
		p.expected("AS OF, BETWEEN or ALL")
	}
}
