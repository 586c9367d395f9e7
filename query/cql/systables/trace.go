package systables

import (
	"net/netip"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Tracer is a Source that has a recorder: its traces are what system_traces shows.
type Tracer interface{ Traces() *trace.Recorder }

// TracesOf returns a source for the tables of system_traces that has only one role's traces.
func TracesOf(src Source, role string) Source { return roleTraces{src, role} }

type roleTraces struct {
	Source
	role string
}

func (e *emitter) traces() []trace.Session {
	if own, ok := e.src.(roleTraces); ok {
		all := (&emitter{src: own.Source}).traces()
		return slices.DeleteFunc(all, func(s trace.Session) bool { return s.Role != own.role })
	}
	if t, ok := e.src.(Tracer); ok {
		return t.Traces().Sessions()
	}
	return nil
}

func sessionRows(e *emitter) error {
	for _, t := range e.traces() {
		if !t.Begun {
			continue
		}
		f := fields{
			"session_id": uuid(t.ID), "client": address(t.Client), "coordinator": address(t.Coordinator), "coordinator_port": integer(int32(t.Coordinator.Port())),
			"command": text(t.Command), "request": text(t.Request), "parameters": textMap(t.Parameters), "started_at": bigint(t.StartedAt.UnixMilli()),
		}
		if t.Ended {
			f["duration"] = micros(t.Duration)
		}
		if err := e.row(f); err != nil {
			return err
		}
	}
	return nil
}

func eventRows(e *emitter) error {
	for _, t := range e.traces() {
		for i, ev := range t.Events {
			err := e.row(fields{
				"session_id": uuid(t.ID), "event_id": eventID(ev.At, i), "activity": text(ev.Activity), "source": address(ev.Source),
				"source_port": integer(int32(ev.Source.Port())), "source_elapsed": micros(ev.Elapsed), "thread": text(ev.Thread),
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func micros(d time.Duration) []byte { return integer(int32(min(d.Microseconds(), 1<<31-1))) }

func address(a netip.AddrPort) []byte { return a.Addr().Unmap().AsSlice() }

// eventID is a time-based UUID of the event's time; its number within the trace makes it unique and keeps the order within one tick.
func eventID(at time.Time, number int) []byte {
	id := types.TimeuuidAt(at.UnixNano()/100, 0x8000_0000_0000_0000|uint64(number))
	return id[:]
}
