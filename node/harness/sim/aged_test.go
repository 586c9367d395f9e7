package sim

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

var agedSeeds = flag.Uint64("aged-seeds", 0, "seeds of TestDamageOnAgedStores, from -seed on; 0: as the scale says")

const (
	// stuckAfter is how long a cluster may neither recover nor advise anything.
	stuckAfter = 40 * time.Second
	// lastsAfter is when the operator follows advice that begins with "if this lasts".
	lastsAfter = 12 * time.Second
	// hangsAfter bounds the real time of a seed.
	hangsAfter = 2 * time.Minute
	// maxScrubs bounds the advised commands of a seed, and maxFailedStarts a machine's starts between two commands.
	maxScrubs, maxFailedStarts = 8, 5

	acceptLoss = " --accept-data-loss"
)

var (
	ifThisLasts = regexp.MustCompile(`(?i)if.this.lasts`)
	scrubAdvice = regexp.MustCompile(`nodedb scrub --data \S+ --repair(` + acceptLoss + `)?`)
)

// TestDamageOnAgedStores damages one or two files of an aged cluster, and follows the product's advice. A write may be
// lost only if all its copies were in damaged blocks. DESIGN.md has the rules.
func TestDamageOnAgedStores(t *testing.T) {
	testscale.Require(t, testscale.CI)
	count := *agedSeeds
	if count == 0 {
		count = testscale.Count[uint64](2, 12, 1000)
	}
	aged := map[agedShape]agedImages{}
	for n := *seed; n < *seed+count; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			shape := agedShapes[(n-1)%uint64(len(agedShapes))]
			if _, ok := aged[shape]; !ok {
				aged[shape] = age(t, shape)
			}
			defer func(before float64) {
				t.Logf("%.2f s of CPU; repeat: go test ./node/harness/sim -run TestDamageOnAgedStores -aged-seeds 1 "+
					"-seed %d -story /tmp/story", cpuSeconds()-before, n)
			}(cpuSeconds())
			defer time.AfterFunc(hangsAfter, func() {
				debug.SetTraceback("all")
				panic(fmt.Sprintf("seed %d hangs: a goroutine spins, or waits for a mutex while its holder sleeps", n))
			}).Stop()
			damageAged(t, shape, n, aged[shape])
		})
	}
}

// agedRun is one seed.
type agedRun struct {
	*agedCluster
	faults   []agedFault
	lives    map[*machine]*life // the last incarnations
	starts   map[*machine]int   // since the last command
	verified map[*machine]bool  // a scrub of the running node found nothing
	scrubbed map[*life]bool     // a scrub of the running node has ended
	scrubs   int
	accepted bool // a command has run with --accept-data-loss
}

func damageAged(t *testing.T, shape agedShape, seed uint64, images agedImages) {
	state, image := []string{"stopped", "killed", "running"}[hash(seed, "state")%3], images.stopped
	if state == "killed" {
		image = images.killed
	}
	tellAged(t, shape, seed, image, func(a *agedCluster) {
		r := &agedRun{
			agedCluster: a, lives: map[*machine]*life{}, starts: map[*machine]int{},
			verified: map[*machine]bool{}, scrubbed: map[*life]bool{},
		}
		r.conf.purge = pick(r.random, 2*time.Second, time.Hour, time.Hour)
		r.note("%+v, %s, purge_interval %v", shape, state, r.conf.purge)
		layouts := image.layouts
		if state == "running" {
			r.startAndWrite()
			layouts = make([][]*damage.Layout, shape.nodes)
		}
		r.injectFaults(func(m *machine) []*damage.Layout {
			if layouts[m.i-1] == nil {
				layouts[m.i-1] = r.layoutsOf(m)
			}
			return layouts[m.i-1]
		})
		for _, m := range r.machines {
			r.start(m)
		}
		r.followAdvice()
		r.note("recovered")
		r.checkRecovered()
	})
}

// note adds a line to the diagnosis of a seed.
func (r *agedRun) note(format string, args ...any) {
	r.t.Helper()
	r.history.say(format, args...)
	r.t.Logf("%.1f s: %s", r.history.now().Seconds(), fmt.Sprintf(format, args...))
}

// start turns a machine on, unless it is on. If its node stops, the machine stays off.
func (r *agedRun) start(m *machine) {
	m.turnOn()
	r.lives[m] = m.alive()
	r.starts[m]++
	m.expect(m.alive(), disk.Cut{Keep: 100})
}

// followAdvice is an operator who does only what the product says, until nothing is damaged any more.
func (r *agedRun) followAdvice() {
	patience := pick(r.random, 0, 0, 6*time.Second) // before the operator stops a node
	readAfter := pick(r.random, 0, 3*time.Second)   // reads repair rows, and so may hide a loss
	for since, hasRead := time.Now(), false; ; {
		time.Sleep(300*time.Millisecond + time.Since(since)/3)
		if _, down := running(r.machines); !hasRead && time.Since(since) > readAfter &&
			(down == "" || time.Since(since) > noticed) {
			r.checkDuringRecovery()
			hasRead = true
		}
		complaints := r.complaints()
		if strings.Join(complaints, "") == "" && r.unquiet() == "" {
			return
		}
		if time.Since(since) > stuckAfter {
			r.t.Fatalf("STUCK without advice: %s; by machine: %q", r.unquiet(), complaints)
		}
		for _, i := range r.random.Perm(len(r.machines)) {
			m, text := r.machines[i], complaints[i]
			stopped := strings.HasPrefix(text, hasStopped)
			due := time.Since(since) > lastsAfter || time.Since(since) > patience && !ifThisLasts.MatchString(text)
			if stopped && strings.Contains(text, node.ErrRestart.Error()) && r.starts[m] <= maxFailedStarts {
				r.note("machine %d %s", m.i, text)
				r.start(m)
			} else if scrubAdvice.MatchString(text) && (stopped || due) {
				r.note("ADVICE: machine %d %s", m.i, text)
				r.scrubStopped(m, strings.HasSuffix(scrubAdvice.FindString(text), acceptLoss))
				since, hasRead = time.Now(), false
				break
			} else if stopped {
				r.t.Fatalf("STUCK without advice: machine %d %s", m.i, text)
			}
		}
	}
}

const hasStopped = "has stopped: "

// complaints returns what the product says about the damage of each machine.
func (r *agedRun) complaints() []string {
	texts, via := make([]string, len(r.machines)), 0
	for _, m := range r.machines {
		if l := m.alive(); l != nil && l.running() != nil {
			if via = m.i; !r.scrubbed[l] {
				r.scrubRunning(m)
			}
		}
	}
	if via > 0 {
		findings, err := r.findings(via)
		if err != nil {
			texts[via-1] = "has no diagnosis: " + err.Error()
		}
		for _, f := range findings {
			i := slices.IndexFunc(r.machines, func(m *machine) bool { return strings.HasPrefix(f.Subject, ip(m.i)) })
			if i >= 0 && (f.Check == "damage" || f.Check == "rebuild" || scrubAdvice.MatchString(f.Problem+f.Fix)) {
				texts[i] += f.Problem + ". " + f.Fix + " "
			}
		}
	}
	for i, m := range r.machines {
		switch l := r.lives[m]; {
		case l.deadBy() != nil:
			prefix := fmt.Sprintf("machine %d: incarnation %d ", m.i, l.number)
			texts[i] = hasStopped + r.lastSaid(prefix+"can't go on: ")
			if texts[i] == hasStopped {
				texts[i] += r.lastSaid(prefix + "started: ")
			}
		case l.running() == nil:
			texts[i] += "is starting: " + r.lastSaid(fmt.Sprintf("machine %d.%d: level=WARN ", m.i, l.number))
		case texts[i] == "":
			texts[i] = r.scrubRunning(m)
		}
	}
	return texts
}

// lastSaid returns the rest of the last event that begins with a prefix.
func (r *agedRun) lastSaid(prefix string) string {
	r.history.mu.Lock()
	defer r.history.mu.Unlock()
	for _, e := range slices.Backward(r.history.mu.entries) {
		if rest, ok := strings.CutPrefix(e.text, prefix); ok {
			return rest
		}
	}
	return ""
}

func (r *agedRun) findings(via int) ([]doctor.Finding, error) {
	status, body := r.sendTo(via, http.MethodGet, "/v1/doctor")
	if status != http.StatusOK {
		return nil, errors.New(body)
	}
	var d doctor.Diagnosis
	err := json.Unmarshal([]byte(body), &d)
	return d.Findings, err
}

// scrubRunning stands for the weekly scrub of a damaged machine. It returns "" if all files are sound.
func (r *agedRun) scrubRunning(m *machine) string {
	if r.verified[m] || !slices.ContainsFunc(r.faults, func(f agedFault) bool { return f.machine == m.i }) {
		return ""
	}
	_, body := r.sendTo(m.i, http.MethodPost, "/v1/scrub")
	last := body[strings.LastIndex(strings.TrimSpace(body), "\n")+1:]
	var s api.Scrub
	r.scrubbed[r.lives[m]] = json.Unmarshal([]byte(last), &s) == nil && s.Ended
	if r.verified[m] = s.Ended && len(s.Damaged) == 0; r.verified[m] {
		return ""
	}
	return "fails its scrub: " + last
}

// scrubStopped stops a node, runs nodedb scrub --data --repair, and starts the node. It follows a refusal's advice too.
func (r *agedRun) scrubStopped(m *machine, lose bool) {
	if r.scrubs++; r.scrubs > maxScrubs {
		r.t.Fatalf("STUCK: %d advised commands did not help", maxScrubs)
	}
	if err := m.off(); err != nil {
		r.note("machine %d stops with: %v", m.i, err)
	}
	s, err := admin.ScrubData(r.t.Context(), admin.ScrubOptions{Data: "/data", FS: m.disk.mu.mem, Repair: true, Lose: lose})
	r.note("SCRUB of machine %d, accepting loss: %t: %d damaged files, error: %v", m.i, lose, len(s.Damaged), err)
	switch {
	case err == nil:
		r.accepted, r.starts[m] = r.accepted || lose, 0
		r.start(m)
	case !lose && strings.Contains(err.Error(), acceptLoss):
		r.scrubStopped(m, true)
	default:
		r.t.Fatalf("STUCK: the advised command fails: %v", err)
	}
}
