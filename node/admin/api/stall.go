package api

import (
	"fmt"
	"io"
	"time"

	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// stallAfter is how long a move may make no progress before a command says what it is waiting for.
const stallAfter = 10 * time.Second

// StallReporter tells an operator who follows a topology change why it makes no progress. It reports each reason once.
type StallReporter struct {
	Out      io.Writer
	Terminal bool // Out shows a progress line, which has to be erased first

	copied int
	since  time.Time
	told   map[string]bool
}

// Observe takes the newest status. It calls diagnose only when the move has stalled.
func (r *StallReporter) Observe(s *Status, diagnose func(*doctor.Diagnosis) error) {
	copied := 0
	for _, n := range s.Nodes {
		copied += n.Copied
	}
	if r.told == nil {
		r.told = map[string]bool{}
	}
	if r.since.IsZero() || copied != r.copied {
		r.copied, r.since = copied, time.Now()
	}
	if time.Since(r.since) < stallAfter {
		return
	}
	r.since = time.Now()
	var d doctor.Diagnosis
	if err := diagnose(&d); err != nil {
		r.tell("The topology change", "is making no progress, and nodedb doctor failed: "+err.Error())
	}
	for _, f := range d.Findings {
		if f.Check == "move" {
			r.tell(f.Subject, f.Problem)
		}
	}
}

func (r *StallReporter) tell(subject, problem string) {
	if r.told[problem] {
		return
	}
	r.told[problem] = true
	if r.Terminal {
		tty.Control(r.Out, tty.EraseLine)
	}
	_, _ = fmt.Fprintln(r.Out, subject, problem)
}
