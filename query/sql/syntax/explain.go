package syntax

// explain reads the options after EXPLAIN. Those that choose details of PostgreSQL's plans have no effect.
func (p *parser) explain(s *Statement) {
	s.Explain = true
	if !p.is("(") || p.isSubquery() {
		s.Analyze = p.oneOf("analyze", "analyse") != ""
		p.accept("verbose")
		return
	}
	enclosed(p, func() string {
		option := p.oneOf("analyze", "analyse", "format", "verbose", "costs", "settings", "buffers", "wal", "timing", "summary")
		switch option {
		case "":
			p.expected("an option of EXPLAIN, such as ANALYZE or FORMAT")
		case "format":
			if p.token.text != "text" && p.token.text != "json" {
				p.expected("TEXT or JSON")
			}
			s.JSON = p.next() == "json"
		case "analyze", "analyse":
			s.Analyze = p.optionIsOn()
		default:
			p.optionIsOn()
		}
		return option
	})
}

// optionIsOn reads the value of a Boolean option, which may be left out.
func (p *parser) optionIsOn() bool {
	switch p.token.text {
	case "false", "off", "0":
		p.next()
		return false
	case "true", "on", "1":
		p.next()
	}
	return true
}
