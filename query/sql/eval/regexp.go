package eval

import (
	"errors"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/regex"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The functions of PostgreSQL's regular expressions. All take the text first and the pattern second.

var textArray = types.NewArray(text)

// Search is a compiled pattern with its flags, for one goroutine.
type Search struct {
	re     *regex.Regexp
	global bool
	from   [2]string // the pattern and the flags
	used   bool      // since it was compiled, which can take as long as a search
}

// Use compiles a pattern, unless it is the same as last time.
func (p *Search) Use(pattern, flags string) {
	if p.re != nil && p.from == [2]string{pattern, flags} {
		return
	}
	patternFits(pattern)
	patternFits(flags)
	re, err := regex.Compile(pattern, strings.ReplaceAll(flags, "g", ""))
	switch {
	case errors.Is(err, regex.ErrUnsupported):
		Fail(sqlstate.With("0A000", err))
	case errors.Is(err, regex.ErrFlag):
		Fail(sqlstate.With("22023", err))
	case err != nil:
		Fail(sqlstate.With("2201B", err))
	}
	*p = Search{re, strings.Contains(flags, "g"), [2]string{pattern, flags}, false}
}

// checker returns the cancellation check for a search in s, or fails if that could take minutes.
func (p *Search) checker(x *Run, s string) func() {
	matchFits(p.re.Size*max(1, p.re.Groups/8), s) // each step copies the groups
	if len(s)+p.re.Size > 1024 || !p.used {
		x.aliveIfAny()
	}
	p.used = true
	return x.aliveIfAny
}

// Matches calls yield with the groups of the first match, or of each match with the flag g, as a value of type text[].
func (p *Search) Matches(x *Run, s string, yield func(groups string) bool) {
	p.re.Each(s, 0, p.checker(x, s), func(match []int) bool {
		if p.re.Groups > 0 {
			match = match[2:]
		}
		groups, size := NewVector(text, len(match)/2), 0
		for i := range groups.S {
			if groups.Null[i] = match[2*i] < 0; !groups.Null[i] {
				groups.S[i] = s[match[2*i]:match[2*i+1]]
			}
			size += len(groups.S[i])
		}
		textFits(int64(size))
		return yield(ArrayOf(groups)) && p.global
	})
}

// Split calls yield with the parts between the matches. Empty matches at the ends and after a match don't split.
func (p *Search) Split(x *Run, s string, yield func(part string) bool) {
	p.once("regexp_split_to_array and regexp_split_to_table")
	at, more := 0, true
	p.re.Each(s, 0, p.checker(x, s), func(match []int) bool {
		if match[0] < len(s) && match[1] > at {
			more, at = yield(s[at:match[0]]), match[1]
		}
		return more
	})
	if more {
		yield(s[at:])
	}
}

func (p *Search) once(function string) {
	if p.global {
		FailAs("22023", "the flag g is not allowed in %s", function)
	}
}

// nth returns a group of match number n, searching from the character start on; or -1, -1.
func (p *Search) nth(x *Run, s string, start, n, group int64) (from, to int) {
	from, to = -1, -1
	if group == 1 && p.re.Groups == 0 {
		group = 0
	}
	p.each(x, s, start, func(match []int) bool {
		if n--; n == 0 && group <= int64(p.re.Groups) {
			from, to = match[2*group], match[2*group+1]
		}
		return n > 0
	})
	return from, to
}

func (p *Search) each(x *Run, s string, start int64, yield func(match []int) bool) {
	if start == 1 || start-1 <= characters(s) {
		p.re.Each(s, offset(s, start-1), p.checker(x, s), yield)
	}
}

// replace replaces match number n, or all matches if n is 0.
func (p *Search) replace(out *Vector, s, with string, start, n int64) string {
	var made []byte
	at, count := 0, int64(0)
	p.each(out.maker, s, start, func(match []int) bool {
		if count++; n == 0 || count == n {
			made, at = appendReplacement(append(made, s[at:match[0]]...), with, s, match), match[1]
			out.needs(2 * len(made))
		}
		return count != n
	})
	return string(made) + s[at:]
}

func appendReplacement(made []byte, with, s string, match []int) []byte {
	for {
		plain, rest, found := strings.Cut(with, `\`)
		made = append(made, plain...)
		textFits(int64(len(made)))
		if !found {
			return made
		}
		switch group := strings.Index("&123456789", rest[:min(1, len(rest))]); {
		case rest == "" || group < 0:
			made, with = append(made, '\\'), strings.TrimPrefix(rest, `\`)
		case 2*group < len(match) && match[2*group] >= 0:
			made, with = append(made, s[match[2*group]:match[2*group+1]]...), rest[1:]
		default:
			with = rest[1:]
		}
	}
}

// searchRow is one row's arguments of a regular expression function.
type searchRow struct {
	*Search
	out  *Vector
	args []*Vector
	i    int
	text string
}

// number returns an optional integer argument, which has to be at least least.
func (r *searchRow) number(argument int, name string, absent, least int64) int64 {
	if argument >= len(r.args) {
		return absent
	}
	n := r.args[argument].I[r.i]
	if n < least {
		FailAs("22023", "invalid value for parameter %q: %d", name, n)
	}
	return n
}

// defineSearch defines a function for each number of arguments from least on. flags is the index of that argument.
func defineSearch(name string, least, flags int, f func(r *searchRow), result *types.Type, args ...*types.Type) {
	k := func(out *Vector, args []*Vector) {
		r := &searchRow{Search: &Search{}, out: out, args: args}
		strict(out, args, func(i int) {
			given := ""
			if flags < len(args) {
				given = args[flags].S[i]
			}
			r.Use(args[1].S[i], given)
			r.i, r.text = i, args[0].S[i]
			f(r)
		})
	}
	for n := least; n <= len(args); n++ {
		define(name, k, result, args[:n]...)
	}
}

func init() {
	defineSearch("regexp_like", 2, 2, func(r *searchRow) {
		r.out.I[r.i] = Truth(r.re.Match(r.text, r.checker(r.out.maker, r.text)))
	}, boolean, text, text, text)
	defineSearch("regexp_match", 2, 2, func(r *searchRow) {
		r.once("regexp_match; use regexp_matches")
		r.out.Null[r.i] = true
		r.Matches(r.out.maker, r.text, func(groups string) bool {
			r.out.S[r.i], r.out.Null[r.i] = groups, false
			return false
		})
	}, textArray, text, text, text)
	defineSearch("regexp_split_to_array", 2, 2, func(r *searchRow) {
		var parts []string
		r.Split(r.out.maker, r.text, func(part string) bool {
			parts = append(parts, part)
			textFits(int64(4 * len(parts)))
			r.out.needs(2 * slotBytes * len(parts))
			return true
		})
		r.out.S[r.i] = TextArray(parts)
	}, textArray, text, text, text)
	defineSearch("regexp_replace", 3, 3, func(r *searchRow) {
		r.out.S[r.i] = r.replace(r.out, r.text, r.args[2].S[r.i], 1, Truth(!r.global))
	}, text, text, text, text, text)
	defineSearch("regexp_replace", 4, 5, func(r *searchRow) {
		r.out.S[r.i] = r.replace(r.out, r.text, r.args[2].S[r.i], r.number(3, "start", 1, 1), r.number(4, "n", 1, 0))
	}, text, text, text, text, bigint, bigint, text)
	defineSearch("regexp_count", 2, 3, func(r *searchRow) {
		r.once("regexp_count")
		r.each(r.out.maker, r.text, r.number(2, "start", 1, 1), func([]int) bool { r.out.I[r.i]++; return true })
	}, types.IntType, text, text, bigint, text)
	defineSearch("regexp_substr", 2, 4, func(r *searchRow) {
		r.once("regexp_substr")
		r.part(r.number(2, "start", 1, 1), r.number(3, "n", 1, 1), r.number(5, "subexpr", 0, 0))
	}, text, text, text, bigint, bigint, text, bigint)
	defineSearch("regexp_instr", 2, 5, (*searchRow).position, types.IntType, text, text, bigint, bigint, bigint, text, bigint)
	define("similar_to_escape", of1(func(pattern string) string { return similar(pattern, `\`) }), text, text)
	define("similar_to_escape", of2(similar), text, text, text)
}

func (r *searchRow) part(start, n, group int64) {
	from, to := r.nth(r.out.maker, r.text, start, n, group)
	if r.out.Null[r.i] = from < 0; from >= 0 {
		r.out.S[r.i] = r.text[from:to]
	}
}

func (r *searchRow) position() {
	r.once("regexp_instr")
	end := r.number(4, "endoption", 0, 0)
	if end > 1 {
		FailAs("22023", `invalid value for parameter "endoption": %d`, end)
	}
	from, to := r.nth(r.out.maker, r.text, r.number(2, "start", 1, 1), r.number(3, "n", 1, 1), r.number(6, "subexpr", 0, 0))
	if from >= 0 {
		r.out.I[r.i] = 1 + characters(r.text[:[]int{from, to}[end]])
	}
}

func similar(pattern, escape string) string {
	patternFits(pattern)
	if characters(escape) > 1 {
		FailAs("22025", "ESCAPE must be a single character")
	}
	translated, err := regex.FromSimilar(pattern, escape)
	if err != nil {
		Fail(sqlstate.With("2200C", err))
	}
	return translated
}

// SearchOf returns the run's Search for a set-returning function, which is called for one row at a time.
func (x *Run) SearchOf(g *Generator) *Search {
	known, _ := x.constants.LoadOrStore(g, &Search{})
	return known.(*Search)
}
