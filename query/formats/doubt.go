package formats

import (
	"fmt"
	"strings"
)

// Doubt is an ErrDoubt with the answers that resolve it. A command on a terminal offers them, and loads again.
type Doubt struct {
	Question string
	Choices  []Choice
}

// Choice is one answer to a Doubt: the value of an option, and what choosing it means.
type Choice struct {
	Option, Value string
	Meaning       string
}

// Error names the flag for each answer.
func (d *Doubt) Error() string {
	texts := make([]string, len(d.Choices))
	for i, c := range d.Choices {
		texts[i] = fmt.Sprintf("--%s %s if %s", c.Option, c.Value, c.Meaning)
	}
	return fmt.Sprintf("%v: %s: pass %s", ErrDoubt, d.Question, strings.Join(texts, ", or "))
}

// Unwrap returns ErrDoubt.
func (d *Doubt) Unwrap() error { return ErrDoubt }
