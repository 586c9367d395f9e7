package plan

// SQL is the Body of a statement that package sql has planned.
type SQL interface{ Writes() bool }

// Definition is the Body of DDL as PostgreSQL spells it. It resolves its names when it runs, so its plan is always valid.
type Definition interface {
	// Definition returns the roles that the statement is about, and whether its text has a password.
	Definition() (roles []string, password bool)
}

// Meant asks for the name that looks most like one that doesn't exist; "" when none is near. It sorts the list.
func Meant(name string, list []string) string { return meant(name, list) }
