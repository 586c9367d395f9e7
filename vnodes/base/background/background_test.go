package background

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

func TestSchedules(t *testing.T) {
	for name, c := range map[string]struct {
		job   Job
		steer func(*Run)
		want  string // the seconds at which runs began; each takes 1 s, and a wake comes at 14 s
	}{
		"wake":   {Job{}, func(*Run) {}, "[14]"},
		"pause":  {Job{Pause: 10 * time.Second}, func(*Run) {}, "[10 14 25]"},
		"tick":   {Job{Tick: 10 * time.Second, AtStart: true}, func(*Run) {}, "[0 10 14 20]"},
		"after":  {Job{AtStart: true}, func(r *Run) { r.After(8 * time.Second) }, "[0 9 14 23]"},
		"finish": {Job{Pause: time.Second}, (*Run).Finish, "[1]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 29*time.Second)
			defer cancel()
			var runs []int
			began, wake := time.Now(), make(chan struct{}, 1)
			defer time.AfterFunc(14*time.Second, func() { wake <- struct{}{} }).Stop()
			c.job.Wake, c.job.Step = wake, func(_ context.Context, run *Run) error {
				runs = append(runs, int(time.Since(began).Seconds()))
				time.Sleep(time.Second)
				c.steer(run)
				return nil
			}
			if Loop(ctx, c.job); fmt.Sprint(runs) != c.want {
				t.Errorf("%s: ran at %v, want %s", name, runs, c.want)
			}
		})
	}
}

func TestStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := metrics.NewRegistry()
		r, wake, outcome := NewRunner(m, nil), make(chan struct{}), make(chan error)
		child := r.Child()
		child.Start(Job{Name: "job", Wake: wake, Step: func(ctx context.Context, run *Run) error {
			run.Skip()
			run.Go(func() error {
				Progress(ctx, 1, 2, "tables")
				return <-outcome
			})
			return nil
		}})
		want := func(text string) {
			t.Helper()
			synctest.Wait()
			s := r.Jobs()[0]
			if got := fmt.Sprintf("%s %d/%d%s %d %d %q", s.State, s.Done, s.Total, s.Unit, s.Runs, s.Failures, s.LastError); got != text {
				t.Errorf("the status is %s, want %s", got, text)
			}
		}
		want(`idle 0/0 0 0 ""`)
		wake <- struct{}{}
		want(`running 1/2tables 0 0 ""`)
		outcome <- errors.New("no\nspace")
		want(`failing 0/0 1 1 "no; space"`)
		r.Stop() // not the child
		wake <- struct{}{}
		outcome <- nil
		want(`idle 0/0 2 1 "no; space"`)
		wake <- struct{}{}
		synctest.Wait()
		child.Stop()
		want(`running 1/2tables 2 1 "no; space"`)
		outcome <- context.Canceled
		child.Wait()
		want(`finished 0/0 2 1 "no; space"`)
		if failures, _ := m.Value("nodedb_job_failures_total"); failures != 1 {
			t.Errorf("the metric counts %v failures", failures)
		}
	})
}

func TestAJobWhoseFailedWorkIsGoneIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRunner(nil, nil)
		defer r.Wait()
		defer r.Stop()
		r.Start(Job{Name: "job", AtStart: true, Tick: time.Second, Step: func(_ context.Context, run *Run) error {
			if !run.Ticked {
				return errors.New("the node is down")
			}
			run.Skip()
			run.Drained()
			return nil
		}})
		for _, want := range []string{Failing, Idle} {
			synctest.Wait()
			if s := r.Jobs()[0]; s.State != want || s.LastError == "" {
				t.Errorf("the status is %+v, want %s with its last error", s, want)
			}
			time.Sleep(time.Second)
		}
	})
}
