package soak

import (
	"encoding/xml"
	"strings"
	"testing"
	"time"
)

func steady() (byQuarter [quarters]sums) {
	for q := range byQuarter {
		byQuarter[q] = sums{}
		for _, p := range plots {
			byQuarter[q][p.value], byQuarter[q][p.per] = 100, 1
		}
		for _, a := range activities {
			byQuarter[q][a.counter] = 1
		}
	}
	return byQuarter
}

func TestVerdictComparesTheLastQuarterWithTheSecond(t *testing.T) {
	for _, p := range plots {
		q := steady()
		q[0][p.value], q[2][p.value], q[3][p.value] = 1, 1000, 119
		want(t, p.name+" at +19%", new(Report).judge(q), nil)
		q[3][p.value] = 121
		if err := new(Report).judge(q); err == nil || !strings.HasPrefix(err.Error(), p.name+": +21%") {
			t.Errorf("%s at +21%%: %v", p.name, err)
		}
	}
}

func TestVerdictRequiresAllMaintenance(t *testing.T) {
	for _, a := range activities {
		q := steady()
		q[3][a.counter] = 0
		want(t, a.name, new(Report).count(q), nil)
		if new(Report).judge(q) == nil || new(Report).count([quarters]sums{q[3]}) == nil {
			t.Errorf("a run without %s has passed", a.name)
		}
	}
}

func TestVerdictRequiresMostOfTheLoad(t *testing.T) {
	want(t, "no fill", new(Report).keptUp(), nil)
	want(t, "a quarter", (&Report{Operations: 75, Skipped: 25}).keptUp(), nil)
	if (&Report{Operations: 74, Skipped: 26}).keptUp() == nil {
		t.Error("a run that skipped over a quarter has passed")
	}
}

func TestQuartersHaveWholeCycles(t *testing.T) {
	for minutes, cycles := range map[time.Duration]int{3: 1, 19: 3, 20: 4, 39: 4, 120: 24} {
		if got := (scale{}).cyclesOf(minutes * time.Minute); got != cycles {
			t.Errorf("%d minutes have %d cycles, want %d", minutes, got, cycles)
		}
	}
}

func TestCountersGoOnAfterARestart(t *testing.T) {
	s := sampler{last: map[string]float64{}}
	if got := s.increase("a", 10) + s.increase("a", 15) + s.increase("a", 2); got != 17 {
		t.Errorf("got %g, want 17", got)
	}
}

func TestChartIsBoundedAndKeepsEverySample(t *testing.T) {
	var c chart
	const samples = 5 * maxPoints
	for i := range samples {
		c.add(sample{Seconds: float64(i + 1), Quarter: 1 + quarters*i/samples, Values: sums{"samples": 1, "files": 3}})
	}
	var total sums
	for _, p := range c.points {
		total = total.add(p.sums)
	}
	if len(c.points) > maxPoints || total["files"] != 3*samples {
		t.Errorf("%d points have %v", len(c.points), total)
	}
	want(t, "the picture", xml.Unmarshal(c.svg(), new(struct{})), nil)
	if strings.Contains(string(c.svg()), "NaN") {
		t.Error("a plot without values has NaN")
	}
}
