// Package sizes lets tests shrink the sizes of buffers, pages, batches and samples, so that a few rows take the paths
// that otherwise require millions. CockroachDB calls such sizes metamorphic constants. Start reading at Vary.
//
// Sizes are chosen once, while a process initialises its variables. A size that is computed from another one therefore
// follows it, and reading a size is reading a variable. A released binary has no way to choose them:
//
//	go test ./query/sql/oracle -nodedb.sizes=17                       # a seed chooses all sizes
//	go test ./query/sql/oracle -nodedb.sizes=distributed.pageRows=3   # these sizes, and the defaults of all others
//	go build -ldflags=-X=github.com/nodedb/nodedb/vnodes/base/sizes.linked=17 .
package sizes

import (
	"flag"
	"fmt"
	"hash/fnv"
	"math/bits"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Flag is the flag of test binaries that gives their Choice. Unlike an environment variable that is read this early, it
// keeps go test from answering out of its cache.
const Flag = "nodedb.sizes"

// A Choice decides all sizes. It is a seed, or a list such as "a.rows=3,b.bytes=64". The empty choice has the defaults.
type Choice string

// size is one call of Vary.
type size struct {
	name         string
	normal, tiny int64
}

var (
	linked   string // the Choice of a binary that was built for tests, set by the linker
	current  = choiceOfProcess()
	declared []size
)

// Vary declares a size that changes how work is done, but never its result. It returns normal, except in a test with a
// Choice. The code must be right with every value from tiny to normal, whatever the other sizes are. Use it only to
// initialise a package's variable, and name it after that variable:
//
//	var pageRows = sizes.Vary("distributed.pageRows", 4096, 1)
//
// A limit that users can meet, or a number that is part of a stored format, stays a constant.
func Vary[N ~int | ~int32 | ~int64 | ~uint32 | ~uint64](name string, normal, tiny N) N {
	if linked == "" && !testing.Testing() {
		return normal
	}
	if _, taken := find(name); taken || tiny < 0 || tiny >= normal {
		panic(fmt.Sprintf("sizes: %s is declared twice, or %d is not between 0 and %d", name, tiny, normal))
	}
	s := size{name, int64(normal), int64(tiny)}
	declared = append(declared, s)
	return N(current.value(s))
}

// Current returns the choice of this process.
func Current() Choice { return current }

// Seed returns the choice that a seed makes.
func Seed(seed uint64) Choice { return Choice(strconv.FormatUint(seed, 10)) }

// List returns the choice of some entries of Choice.Changes.
func List(changes []string) Choice { return Choice(strings.Join(changes, ",")) }

// Argument returns the argument that starts a test binary with the choice.
func (c Choice) Argument() string { return "-" + Flag + "=" + string(c) }

// Changes returns "name=value" for each size of this binary that the choice changes, in the order of their names.
func (c Choice) Changes() []string {
	var changes []string
	for _, s := range declared {
		if value := c.value(s); value != s.normal {
			changes = append(changes, fmt.Sprintf("%s=%d", s.name, value))
		}
	}
	slices.Sort(changes)
	return changes
}

// Check refuses a list with an unknown name or a value out of range, with which a test would pass and prove nothing.
func (c Choice) Check() error {
	if _, isSeed := c.seed(); isSeed || c == "" {
		return nil
	}
	for entry := range strings.SplitSeq(string(c), ",") {
		name, text, _ := strings.Cut(entry, "=")
		s, known := find(name)
		if !known {
			return fmt.Errorf("this binary has no size %q; give a seed, or a list of name=value", name)
		}
		if value, err := strconv.ParseInt(text, 10, 64); err != nil || value < s.tiny || value > s.normal {
			return fmt.Errorf("%s must be a number from %d to %d", name, s.tiny, s.normal)
		}
	}
	return nil
}

func find(name string) (size, bool) {
	i := slices.IndexFunc(declared, func(s size) bool { return s.name == name })
	if i < 0 {
		return size{}, false
	}
	return declared[i], true
}

func (c Choice) seed() (uint64, bool) {
	seed, err := strconv.ParseUint(string(c), 10, 64)
	return seed, err == nil
}

func (c Choice) value(s size) int64 {
	if seed, isSeed := c.seed(); isSeed {
		return s.draw(seed)
	}
	for entry := range strings.SplitSeq(string(c), ",") {
		name, text, _ := strings.Cut(entry, "=")
		if value, err := strconv.ParseInt(text, 10, 64); name == s.name && err == nil {
			return value
		}
	}
	return s.normal
}

// draw depends only on the seed and the size, so a seed means the same in every binary, also after sizes are added.
func (s size) draw(seed uint64) int64 {
	name := fnv.New64a()
	_, _ = name.Write([]byte(s.name)) // a hash accepts all bytes
	random := rand.New(rand.NewPCG(seed, name.Sum64()))
	// Seeds change a quarter, half or three quarters of the sizes, because one tiny size can hide the path past another.
	if random.Uint64N(4) > seed%3 {
		return s.normal
	}
	if random.IntN(2) == 0 {
		return s.tiny
	}
	// Small orders of magnitude are the likeliest, since tests have little data.
	step := max(s.tiny, 1)
	doublings := bits.Len64(uint64(s.normal / step))
	span := step << (1 + min(random.IntN(doublings), random.IntN(doublings)))
	return s.tiny + 1 + random.Int64N(min(span, s.normal-s.tiny))
}

// choiceOfProcess reads the arguments itself, because variables are initialised before flags are parsed.
func choiceOfProcess() Choice {
	if !testing.Testing() {
		return Choice(linked)
	}
	flag.Func(Flag, "shrink nodedb's internal sizes: a `seed`, or a list of name=value", func(text string) error {
		return Choice(text).Check()
	})
	return choiceIn(os.Args[1:])
}

func choiceIn(args []string) (c Choice) {
	for i, arg := range args {
		name, value, joined := strings.Cut(arg, "=")
		switch {
		case name != "-"+Flag && name != "--"+Flag:
		case joined:
			c = Choice(value)
		case i+1 < len(args):
			c = Choice(args[i+1])
		}
	}
	return c
}
