package plan

// SQL is the Body of a statement that package sql has planned.
type SQL interface{ Writes() bool }

// Meant asks for the name that looks most like one that doesn't exist; "" when none is near. It sorts the list.
func Meant(name string, list []string) string { return meant(name, list) }
