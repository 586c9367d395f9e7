package txn

import (
	"bytes"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
)

// maxMismatches is how often a read-only transaction finds its rows changed before it runs rounds.
const maxMismatches = 2

// readTwice runs a read-only transaction without rounds. It reads everything at SERIAL, and then again. Pages hold
// timestamps and tombstones, so equal pages mean that all were current between the two passes.
func (t *transactor) readTwice() (done bool, err error) {
	for mismatches := 0; mismatches < maxMismatches; mismatches++ {
		if len(t.reads) > 1 && t.busyParticipants() > 0 {
			break
		}
		t.attempts++
		if err := t.fetch(); err != nil {
			return false, err
		}
		if _, _, err := t.evaluate(); err != nil {
			return false, err
		}
		if len(t.reads) <= 1 {
			return true, nil
		}
		first := pagesOf(t.reads)
		for _, r := range t.reads {
			r.page = nil
		}
		if err := t.fetch(); err != nil {
			return false, err
		}
		if slices.EqualFunc(first, pagesOf(t.reads), bytes.Equal) {
			return true, nil
		}
		t.c.stats.Retries.Add(1)
		t.span.Add("The rows changed between the transaction's two reads")
	}
	return false, nil
}

// readAtSerial reads the pages that are missing, those of one partition one after the other.
func (t *transactor) readAtSerial() error {
	return eachAtOnce(t.parts, func(p *participant) error {
		for _, r := range p.reads {
			for r.page == nil {
				page, err := t.serialPage(r)
				if err == nil {
					err = r.take(page)
				}
				if err != nil && !errors.Is(err, errAgain) {
					return err
				}
			}
		}
		return nil
	})
}

func (t *transactor) serialPage(r *sliceRead) (page []byte, err error) {
	until, _ := t.ctx.Deadline()
	answered := make(chan struct{})
	request := &coordinator.ReadRequest{Level: consistency.Serial, Table: r.of.r.Table, Spec: r.spec, Trace: t.r.Trace}
	t.c.core.SendRead(t.ctx, request, until, func(got []byte, why error) {
		page, err = got, why
		close(answered)
	})
	<-answered
	return page, err
}
