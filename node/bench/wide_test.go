package bench

import (
	"errors"
	"testing"
	"time"
)

// quickWide sends each request a few times.
func quickWide(t *testing.T, cases ...string) WideOptions {
	binary := nodedb(t)
	return WideOptions{Self: binary, Seed: 1, CompareOptions: CompareOptions{
		Binary: binary, Prefix: prefix(62), Nodes: 1, Sync: "periodic",
		Load: Options{Workloads: cases, Seconds: time.Minute, Ops: 2, Rows: 1, InFlight: []int{2}},
	}}
}

func TestWideRunsEveryCaseThroughEveryInterface(t *testing.T) {
	report, err := Wide(t.Context(), quickWide(t))
	if err != nil {
		t.Fatal(err)
	}
	offered := 0
	for _, c := range wideCases {
		for _, v := range vias {
			if v.offers(c) {
				offered++
			}
		}
	}
	if len(report.Rows) != offered {
		t.Errorf("the report has %d rows, want %d", len(report.Rows), offered)
	}
	for _, row := range report.Rows {
		if (row.RateRatio == 0) != (row.Interface == viaCQL.name) {
			t.Errorf("without a peer, only CQL lacks a reference: %+v", row)
		}
	}
}

func TestAWrongAnswerFailsWide(t *testing.T) {
	all := wideCases
	t.Cleanup(func() { wideCases = all })
	wideCases = []*wideCase{
		{"wrong-value", newRows, nil, putRow, getChanged},
		{"extra-row", newRows, nil, putRow, getNothing},
		{"lost-row", newRows, putRow, deleteRow, getRow},
	}
	for _, c := range wideCases {
		if report, err := Wide(t.Context(), quickWide(t, c.name)); !errors.Is(err, ErrWrong) || len(report.Rows) > 0 {
			t.Errorf("%s: the error is %v, and the report %+v", c.name, err, report)
		}
	}
}
