package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A productScript is all that decides a run of the whole-product test. Its text has one step a line:
//
//	cluster seed=7 east=2 west=1 hints=none
//	create-keyspace east=1 west=1
//	create-table
//	insert p=1 ttl=3
//
// The first step starts the cluster. An argument that is left out has its default. Any subset of the other steps is a
// valid script, which is what makes shrinking simple: a step that names a missing table or node takes the next one that
// fits, and a step with nothing to work on is skipped.
type productScript []productStep

// productStep is one action with its arguments.
type productStep struct {
	action *productAction
	args   map[string]string
}

// productArg is an argument of an action, and the values that the generator draws from. The first is the default.
type productArg struct {
	name    string
	choices []string
}

// parseArgs reads "p=0|1|2 ttl=0|0|3". A value that is listed twice is drawn twice as often.
func parseArgs(spec string) (args []productArg) {
	for _, field := range strings.Fields(spec) {
		name, choices, _ := strings.Cut(field, "=")
		args = append(args, productArg{name, strings.Split(choices, "|")})
	}
	return args
}

func (s productStep) text(name string) string {
	value, ok := s.args[name]
	if !ok {
		panic(fmt.Sprintf("the action %s has no argument %s", s.action.name, name))
	}
	return value
}

func (s productStep) number(name string) int {
	n, err := strconv.Atoi(s.text(name))
	if err != nil {
		panic(fmt.Sprintf("%s: %v", s, err))
	}
	return n
}

func (s productStep) is(name string) bool { return s.text(name) == "yes" }

func (s productStep) with(name, value string) productStep {
	s.args = maps.Clone(s.args)
	s.args[name] = value
	return s
}

func (s productStep) String() string {
	line := s.action.name
	for _, arg := range parseArgs(s.action.args) {
		if value := s.args[arg.name]; value != arg.choices[0] {
			line += " " + arg.name + "=" + value
		}
	}
	return line
}

func (s productScript) String() string {
	var text strings.Builder
	for _, step := range s {
		text.WriteString(step.String() + "\n")
	}
	return text.String()
}

func (s productScript) sizes() sizes.Choice { return sizes.Choice(s[0].text("sizes")) }

func (s productScript) withSizes(c sizes.Choice) productScript {
	return append(productScript{s[0].with("sizes", string(c))}, s[1:]...)
}

// has reports whether the script has steps with these actions, in this order.
func (s productScript) has(actions []string) bool {
	for _, step := range s {
		if len(actions) > 0 && step.action.name == actions[0] {
			actions = actions[1:]
		}
	}
	return len(actions) == 0
}

// defaultStep returns a step whose arguments all have their defaults.
func defaultStep(a *productAction) productStep {
	s := productStep{a, map[string]string{}}
	for _, arg := range parseArgs(a.args) {
		s.args[arg.name] = arg.choices[0]
	}
	return s
}

// parseScript reads the text of a script. Lines that begin with # are comments.
func parseScript(text string) (script productScript, err error) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		a := actionNamed(fields[0])
		if a == nil || (a == &clusterAction) != (len(script) == 0) {
			return nil, fmt.Errorf("%q: a script is a cluster step, followed by steps of productActions", line)
		}
		step := defaultStep(a)
		for _, field := range fields[1:] {
			name, value, _ := strings.Cut(field, "=")
			if _, known := step.args[name]; !known {
				return nil, fmt.Errorf("%q: the arguments of %s are %s", line, a.name, a.args)
			}
			step.args[name] = value
		}
		script = append(script, step)
	}
	if len(script) == 0 {
		return nil, fmt.Errorf("the script is empty")
	}
	return script, nil
}

// scriptGenerator draws scripts by swarm testing. A seed uses only a few groups of actions, and only some actions of
// each. It also pins some arguments to one value. Features then meet on the same table, row and node far more often
// than they would if every step were drawn from everything.
type scriptGenerator struct {
	random  *rand.Rand
	enabled []*productAction // each as often as its weight
	pinned  map[string]string
	last    map[string]string // the last step's table, keyspace, and node if it changed one: the next step tends to stay there
	script  productScript
}

// drawScript returns the script of a seed.
func drawScript(seed uint64) productScript {
	if factor := slowdownOf(seed); factor > 0 {
		return drawSteps(seed).slowed(seed, factor)
	}
	return drawSteps(seed)
}

// drawSteps returns a seed's script at full speed. One in sixteen is wide: it is long and draws from all actions.
func drawSteps(seed uint64) productScript {
	wide := seed%16 == 0
	g := &scriptGenerator{random: rand.New(rand.NewPCG(seed, hash(seed, "script"))), pinned: map[string]string{}}
	g.last = map[string]string{}
	length := 150
	if !wide {
		length = 20 + g.random.IntN(40)
		g.pinArguments()
	}
	if g.enable(wide); !wide && slices.Contains(g.enabled, actionNamed("failover")) {
		g.spanDatacenters()
	}
	g.add(&clusterAction)
	g.script[0].args["seed"] = fmt.Sprint(seed)
	if beginsAged(seed) {
		g.age()
		length += len(g.script)
	}
	for range 1 + g.random.IntN(2) {
		for _, name := range []string{"create-keyspace", "create-table", "fill", "create-table", "fill"} {
			g.add(actionNamed(name))
		}
	}
	for len(g.script) < length {
		g.add(g.next())
	}
	// Small pages multiply the round trips, so between distant datacenters the product's own timeouts would end requests.
	const nearby = 20
	if cluster := g.script[0]; cluster.number("distance") > nearby && sizesOf(seed) != "" {
		if cluster.number("west") > 0 {
			return g.script
		}
		cluster.args["distance"] = fmt.Sprint(nearby) // of the nodes that join later
	}
	if sizesOf(seed) == sizes.Seed(seed) && g.script.has([]string{"bulk"}) {
		return g.script.withSizes(withBulkSizes(sizesOf(seed)))
	}
	return g.script.withSizes(sizesOf(seed))
}

// age adds the steps of a cluster's past. Its first table then has rows in several SSTables, purged deletes and a dropped
// column. One node has healed a damaged file, if the cluster has enough nodes for that.
func (g *scriptGenerator) age() {
	step := func(action string, args ...string) {
		g.add(actionNamed(action))
		for _, arg := range args {
			name, value, _ := strings.Cut(arg, "=")
			g.script[len(g.script)-1].args[name] = value
		}
	}
	cluster := g.script[0]
	flush := func() {
		for i := range cluster.number("east") + cluster.number("west") {
			step("maintain", "what=flush", fmt.Sprint("node=", i+1))
		}
	}
	step("create-keyspace", "keyspace=k1", "simple=0", "east="+cluster.text("east"), "west="+cluster.text("west"))
	step("create-table", "kind=plain")
	step("fill")
	flush()
	step("delete", "time=now")
	step("readd-column", "seconds=0")
	step("purge")
	step("insert")
	flush()
	step("flip-bit")
	step("replication")
}

func (g *scriptGenerator) pinArguments() {
	for _, a := range productActions {
		for _, arg := range parseArgs(a.args) {
			key := fmt.Sprint(arg)
			if _, seen := g.pinned[key]; !seen {
				g.pinned[key] = pick(g.random, "", "", pick(g.random, arg.choices...))
			}
		}
	}
}

func (g *scriptGenerator) enable(all bool) {
	groups := []string{groupWrites}
	for range 1 + g.random.IntN(4) {
		groups = append(groups, pick(g.random, swarmGroups...))
	}
	for _, a := range productActions {
		switch {
		case all:
			g.enabled = append(g.enabled, a)
		case a.group == groupAlways, slices.Contains(groups, a.group) && g.random.IntN(3) > 0:
			g.enabled = append(g.enabled, slices.Repeat([]*productAction{a}, a.weight)...)
		}
	}
}

// next draws an action. Often it is one that one of the last two steps makes interesting.
func (g *scriptGenerator) next() *productAction {
	for back := 1; back <= 2; back++ {
		then := strings.Fields(g.script[len(g.script)-back].action.then)
		if len(then) > 0 && g.random.IntN(back+1) == 0 {
			return actionNamed(pick(g.random, then...))
		}
	}
	return pick(g.random, g.enabled...)
}

func (g *scriptGenerator) add(a *productAction) {
	if first := comesAfter[a.name]; first != "" && !g.script.has([]string{first}) {
		a = actionNamed(first)
	}
	step := defaultStep(a)
	for _, arg := range parseArgs(a.args) {
		if arg.name == "slow" { // see slowed
			continue
		}
		value := g.pinned[fmt.Sprint(arg)]
		if value == "" || g.random.IntN(5) == 0 {
			value = pick(g.random, arg.choices...)
		}
		if last := g.last[arg.name]; last != "" && g.random.IntN(3) > 0 {
			value = last
		}
		step.args[arg.name] = value
	}
	if g.last["node"] = ""; a.group == groupTopology || a.group == groupFaults {
		g.last["node"] = step.args["node"]
	}
	if events := step.args["events"]; events != "" {
		g.last["events"] = events
	}
	if table := step.args["table"]; table != "" {
		g.last["table"] = table
		g.last["keyspace"], _, _ = strings.Cut(strings.Replace(table, sourceKeyspace, "k1", 1), ".")
	}
	g.script = append(g.script, step)
}

// shrinkScript returns a short script that still fails. firstFailing runs some candidates, and returns the index of one
// that fails in the same way, or -1. Runs of steps are removed first, then single steps, then arguments.
func shrinkScript(script productScript, width int, firstFailing func([]productScript) int) productScript {
	// reduce tries edit(i) for all i from the end to the start, width of them at a time. A nil candidate is left out.
	reduce := func(count, stride int, edit func(i int) productScript) {
		for i := count - 1; i >= 0; {
			var candidates []productScript
			var at []int
			for ; i >= 0 && len(candidates) < width; i -= stride {
				if c := edit(i); c != nil {
					candidates, at = append(candidates, c), append(at, i)
				}
			}
			if found := firstFailing(candidates); found >= 0 {
				script, i = candidates[found], at[found]-stride
			}
		}
	}
	remove := func(size int) {
		reduce(len(script), size, func(i int) productScript {
			if i == 0 {
				return nil
			}
			return slices.Delete(slices.Clone(script), max(1, i+1-size), i+1)
		})
	}
	for size := len(script) / 3; size > 0; size /= 2 {
		remove(size)
	}
	const mostArgs = 16
	reduce(len(script)*mostArgs, 1, func(i int) productScript {
		step := script[i/mostArgs]
		args := parseArgs(step.action.args)
		if i%mostArgs >= len(args) {
			return nil
		}
		arg := args[i%mostArgs]
		if arg.name == "seed" || step.args[arg.name] == arg.choices[0] {
			return nil
		}
		simpler := slices.Clone(script)
		simpler[i/mostArgs] = step.with(arg.name, arg.choices[0])
		return simpler
	})
	remove(1)
	return script
}
