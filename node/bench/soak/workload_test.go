package soak

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/node/nodetest"
)

func want(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// startNode returns a client of a new node. Any failed attempt ends the test.
func startNode(t *testing.T) *client {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	want(t, "listen", err, nil)
	address := free.Addr().(*net.TCPAddr)
	want(t, "close", free.Close(), nil)
	cluster := nodetest.Start(t, nodetest.Setting("postgres_port", fmt.Sprint(address.Port)))
	c := &client{level: consistency.Quorum, traffic: new(traffic), note: t.Fatalf,
		links: []*link{{cqlAddress: cluster.Hosts()[0], sqlAddress: address.String()}}}
	t.Cleanup(c.close)
	return c
}

// Each workload runs on a real node. The test then changes the table behind the workload's back.
func TestEachWorkloadCatchesLostWritesAndReturnedDeletes(t *testing.T) {
	c, ctx, all := startNode(t), t.Context(), newWorkloads(1, 1, 8, shortDay)
	exec := func(sql bool, statement string) {
		_, _, err := c.run(ctx, sql, statement)
		want(t, statement, err, nil)
	}
	exec(false, "CREATE KEYSPACE soak WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	want(t, "create", createAll(ctx, c, all), nil)
	const steps = 12
	for _, w := range all {
		for range steps {
			want(t, w.name, w.step(ctx, c), nil)
		}
		write := func(statement stage, id int, value stage) { exec(w.sql, w.expand(w.writes[statement], id, value)) }
		verify := func(what string, err error) { want(t, w.name+": "+what, w.verify(ctx, c, nil), err) }
		for i := steps / secondsPerMigration; w.name == "migrations" && i < len(migrations); i++ {
			want(t, migrations[i], migrate(ctx, w, c, (i+1)*secondsPerMigration), nil)
		}
		verify("untouched", nil)
		want(t, w.name+": its backup", w.verify(ctx, c, &stepRange{steps - 1, steps + 1}), nil)
		if w.verify(ctx, c, &stepRange{steps + 1, steps + 2}) == nil {
			t.Errorf("%s: a backup that lacks a step has passed", w.name)
		}

		old := w.permanent + 1
		if w.expires {
			w.writes[deleted] = "DELETE FROM soak.$table WHERE bucket = $bucket AND id = $id"
			for i := range old {
				w.steps.times[i] = w.steps.times[i].Add(-2 * lifetime)
			}
		} else {
			write(updated, 1, inserted)
			verify("a lost update", errLost)
			write(updated, 1, updated)
			write(inserted, old, updated)
		}
		verify("a returned row", errReturned)
		write(deleted, old, deleted)
		verify("deleted again", nil)
		write(deleted, steps, deleted)
		verify("a lost insert", errLost)

		switch w.name {
		case "lwt":
			want(t, "a second claim", w.extra(ctx, w, c, steps), errLost)
		case "queue", "dashboard":
			write(inserted, old, updated)
			want(t, w.name+": its queries", w.extra(ctx, w, c, steps), errWrong)
		}
	}
}

func TestOnlyPlainStepsMayShowInPart(t *testing.T) {
	w := &workload{model: model{window: 8, valueBytes: 8}}
	one, two := "1|"+w.value(1, inserted), "2|"+w.value(2, inserted)
	check := func(rows ...string) error { return w.check(rows, w.after(1), w.after(2)) }
	want(t, "before the step", check(one), nil)
	want(t, "after the step", check(one, two), nil)
	want(t, "a duplicate", check(one, one), errWrong)
	want(t, "a foreign value", check("1|x"), errWrong)
	want(t, "a row of a later step", check(one, "3|"+w.value(3, inserted)), errWrong)
	want(t, "only the head", w.checkAtomic([]string{one, "2|head"}, stepRange{1, 2}), errLost)
	want(t, "only the row", w.checkAtomic([]string{one, two, "1|head"}, stepRange{1, 2}), errWrong)
}

func TestFeedCatchesEachMissingChange(t *testing.T) {
	const steps = 20
	m := model{window: 8, permanent: 2, valueBytes: 8}
	event := func(id int, s stage, value string) []consumer.Event {
		return []consumer.Event{{Op: "cud"[s : s+1], JSON: fmt.Appendf(nil, `{"key":{"id":%d},"after":{"v":%q}}`, id, value)}}
	}
	for missing := range stages {
		f := newFeed(m)
		send := func(id int, s stage) { want(t, "send", f.Send(t.Context(), event(id, s, m.value(id, s))), nil) }
		for step := steps; step > 0; step-- {
			for s, id := range m.after(step) {
				if m.gets(id, stage(s)) && (id != 5 || stage(s) != missing) {
					send(id, stage(s))
				}
			}
		}
		want(t, "without one "+missing.String(), f.check(steps), errLost)
		send(5, missing)
		send(5, missing)
		want(t, "complete", f.check(steps), nil)
		if len(f.ahead) > 0 {
			t.Errorf("the feed still keeps %v", f.ahead)
		}
		want(t, "send", f.Send(t.Context(), event(5, inserted, "x")), nil)
		want(t, "a foreign value", f.check(steps), errWrong)
	}
}

func TestStepLogIsBounded(t *testing.T) {
	var l stepLog
	const kept = int(stepsKept / time.Second)
	for second := range 10 * kept {
		l.add(time.Unix(int64(second), 0))
	}
	if before := l.before(time.Unix(int64(9*kept), 0)); len(l.times) > kept+1 || l.count() != 10*kept || before != 9*kept {
		t.Errorf("it keeps %d of %d steps, and counts %d in the first nine tenths", len(l.times), l.count(), before)
	}
}
