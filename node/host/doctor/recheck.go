package doctor

import (
	"fmt"
	"strings"
)

// Recheck is what a node reports of indexes and constraints after damage that no replica could repair.
type Recheck struct {
	Pending    []string    `json:"pending,omitempty" doc:"tables whose indexes and constraints have yet to be checked"`
	Waits      string      `json:"waits,omitempty" doc:"why the last attempt at that failed"`
	Violations []Violation `json:"violations,omitempty"`
	Sequences  []string    `json:"sequences,omitempty" doc:"sequences that may repeat numbers until setval is called"`
}

// Violation names the stored rows that violate one constraint. Only superusers may see it.
type Violation struct {
	Table      string   `json:"table"`
	Constraint string   `json:"constraint"`
	Rows       int      `json:"rows"`
	Keys       []string `json:"keys" doc:"the primary keys of up to 100 of the rows"`
}

// Problem returns a sentence whose subject is the table.
func (v *Violation) Problem() string {
	text := fmt.Sprintf("has %d rows that violate %s", v.Rows, v.Constraint)
	if v.Rows == 1 {
		text = "has 1 row that violates " + v.Constraint
	}
	if len(v.Keys) == 0 {
		return text
	}
	text += ": " + strings.Join(v.Keys, "; ")
	if more := v.Rows - len(v.Keys); more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

// ViolationFix says what to do about a Violation.
const ViolationFix = "Writes were lost to a damaged disk. UPDATE or DELETE these rows, or INSERT the rows that they " +
	"refer to. Upload an S3 object again, or delete it."

func (d *Diagnosis) recheck(c *Cluster) {
	d.check("violated-constraint", false, "", "", "", "")
	named := map[[2]string]bool{} // several nodes may have checked a table
	for _, m := range c.Members {
		var r Recheck
		if m.Vitals != nil {
			r = m.Vitals.Recheck
		}
		working := "is rebuilding the indexes and checking the constraints of " + strings.Join(r.Pending, ", ")
		d.check("recheck", r.Pending != nil && r.Waits == "", Warning, m.Address, working,
			"No action is required. Writes that need one of these indexes fail until it is rebuilt.")
		d.check("recheck", r.Pending != nil && r.Waits != "", Fault, m.Address, working+", and cannot finish: "+r.Waits,
			"The node keeps trying. It requires the replicas of these tables: start those that are down.")
		for _, v := range r.Violations {
			id := [2]string{v.Table, v.Constraint}
			d.check("violated-constraint", !named[id], Fault, v.Table, v.Problem(), ViolationFix)
			named[id] = true
		}
	}
}
