package query

// Abandon frees what this node keeps for the later pages of a result. Only SQL keeps anything.
func (e *Engine) Abandon(pageState []byte) {
	if e.sql != nil && len(pageState) > 0 {
		e.sql.Abandon(pageState)
	}
}
