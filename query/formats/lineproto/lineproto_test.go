package lineproto

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// describe returns one text for each line.
func describe(text string) (lines []string) {
	var p Parser
	for p.Reset([]byte(text)); p.Next(); {
		lines = append(lines, describeLine(&p))
	}
	return lines
}

func describeLine(p *Parser) string {
	if p.Err != nil {
		return p.Err.Error()
	}
	measurement, tags, err := p.Series()
	if err != nil {
		return err.Error()
	}
	s := string(measurement)
	for _, t := range tags {
		s += fmt.Sprintf("|%s:%s", t.Name, t.Value)
	}
	for _, f := range p.Fields {
		v := [...]any{math.Float64frombits(f.Bits), int64(f.Bits), f.Bits, string(f.Text), f.Bits == 1}[f.Kind]
		s += fmt.Sprintf("|%s:%s(%v)", f.Name, f.Kind, v)
	}
	if p.HasTime {
		s += fmt.Sprint("|", p.Time)
	}
	return s
}

var examples = [][2]string{
	{`cpu v=1`, `cpu|v:float(1)`},
	{`  cpu,b=2,a=1   v=-1.5e3,i=-7i,u=7u,s="x",b=T   -12  `,
		`cpu|b:2|a:1|v:float(-1500)|i:integer(-7)|u:unsigned(7)|s:string(x)|b:boolean(true)|-12`},
	{`c\ p\,u\=,t\ \,\==v\ \,\=\x f\ \,\=\"\x=1`, `c p,u=|t ,=:v ,=\x|f ,="\x:float(1)`},
	{`"m",'t'="v" "f"=1`, `"m"|'t':"v"|"f":float(1)`},
	{`m=1 s="a \"b\", \\ \n =",e=""`, `m=1|s:string(a "b", \ \n =)|e:string()`},
	{"m s=\"a\nb v=1\" 5", "m|s:string(a\nb v=1)|5"},
	{"m v=1 5\r\n", `m|v:float(1)|5`},
	{`m a=1.,b=.5,c=-0,d=1E+2,e=0.30000000000000004`,
		`m|a:float(1)|b:float(0.5)|c:float(-0)|d:float(100)|e:float(0.30000000000000004)`},
	{`m a=-9223372036854775808i,b=18446744073709551615u 9223372036854775807`,
		`m|a:integer(-9223372036854775808)|b:unsigned(18446744073709551615)|9223372036854775807`},
	{`m`, "missing fields"}, {`m,t=1 `, "missing fields"}, {`,t=1 v=1`, "missing measurement"},
	{`m, v=1`, "missing tag key"}, {`m,=1 v=1`, "missing tag key"}, {`m,t v=1`, "missing tag value"},
	{`m,t= v=1`, "missing tag value"}, {`m,t=a=b v=1`, "invalid tag format"},
	{`m v`, "invalid field format"}, {`m v=1,`, "invalid field format"}, {`m 12`, "invalid field format"},
	{`m v="a"b`, "invalid field format"}, {`m =1`, "missing field key"}, {`m v=`, "missing field value"},
	{`m v="a`, "unbalanced quotes"}, {`m v="a\"`, "unbalanced quotes"},
	{`m v=NaN`, "invalid number"}, {`m v=-Inf`, "invalid number"}, {`m v=1.1.1`, "invalid number"},
	{`m v=1.5i`, "invalid number"}, {`m v=-1u`, "invalid number"}, {`m v=0x10`, "invalid number"},
	{`m v=1_0`, "invalid number"}, {`m v=-`, "invalid number"}, {`m v=.`, "invalid number"},
	{`m v=9223372036854775808i`, "invalid number: value out of range"},
	{`m v=1e999`, "invalid number: value out of range"},
	{`m v=yes`, "invalid boolean"}, {`m v=+1`, "invalid boolean"}, {`m v=tRUE`, "invalid boolean"},
	{`m v=1 1.5`, "bad timestamp"}, {`m v=1 1 2`, "bad timestamp"}, {`m v=1 -`, "bad timestamp"},
	{`m v=1 9223372036854775808`, "bad timestamp"}, {`m v=1 18446744073709551617`, "bad timestamp"},
}

func TestLines(t *testing.T) {
	for _, e := range examples {
		if got := describe(e[0]); len(got) != 1 || got[0] != e[1] {
			t.Errorf("%s\n got %q\nwant %q", e[0], got, e[1])
		}
	}
}

func TestMalformedLinesLeaveOthersAlone(t *testing.T) {
	text := "# it's \"a comment\n\na v=1\nbroken\nb s=\"x\ny\"\nc v=x,s=\"\ninside v=1\n\"\nd v=2"
	var got []string
	var p Parser
	for p.Reset([]byte(text)); p.Next(); {
		got = append(got, fmt.Sprint(p.Line, " ", describeLine(&p)))
	}
	want := []string{"3 a|v:float(1)", "4 missing fields", "5 b|s:string(x\ny)",
		"7 invalid boolean; an open quote continues it over 3 lines", "10 d|v:float(2)"}
	if !slices.Equal(got, want) {
		t.Errorf(" got %q\nwant %q", got, want)
	}
}

func TestAHugeLineTakesLittleMemory(t *testing.T) {
	const parts = 10_000
	for want, line := range map[string]string{
		"more than 4096 fields": "m v=1" + strings.Repeat(",v=1", parts),
		"more than 4096 tags":   "m" + strings.Repeat(",t=1", parts) + " v=1",
	} {
		var p Parser
		p.Reset([]byte(line + "\nnext v=1"))
		if p.Next(); describeLine(&p) != want || cap(p.Fields)+cap(p.tags) > 2*maxParts {
			t.Errorf("%.40s with room for %d fields and %d tags, want %s", describeLine(&p), cap(p.Fields), cap(p.tags), want)
		}
		if !p.Next() || describeLine(&p) != "next|v:float(1)" {
			t.Errorf("the line after one with %s is lost", want)
		}
	}
}

func TestFloatsAreRoundedCorrectly(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		s := strconv.FormatUint(r.Uint64()>>r.IntN(64), 10)
		point := r.IntN(len(s) + 1)
		s = s[:point] + "." + s[point:]
		want, err := strconv.ParseFloat(s, 64)
		var f Field
		if _, got := number(&f, []byte(s), 0); err != nil || got != nil || f.Bits != math.Float64bits(want) {
			t.Fatalf("%s is read as %v (%v, %v)", s, math.Float64frombits(f.Bits), got, err)
		}
	}
}

func TestWellFormedLinesDoNotAllocate(t *testing.T) {
	text := []byte(strings.Repeat("cpu,host=a\\ b v=1.5,n=3i,s=\"a\\\"\" 1797724800000000000\n", 10))
	var p Parser
	if n := testing.AllocsPerRun(10, func() {
		for p.Reset(text); p.Next(); {
			if _, _, err := p.Series(); err != nil || p.Err != nil {
				t.Fatal(err, p.Err)
			}
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzParser checks that a line means the same alone as in its text, and that a text may be cut where Complete says.
func FuzzParser(f *testing.F) {
	for i, e := range examples {
		f.Add(e[0]+"\n"+examples[(i+7)%len(examples)][0]+"\nm v=1\n", uint(3*i))
	}
	withoutPlace := func(lines []string) []string {
		for i := range lines {
			lines[i], _, _ = strings.Cut(lines[i], "; an open quote")
		}
		return lines
	}
	f.Fuzz(func(t *testing.T, text string, cut uint) {
		var p Parser
		for p.Reset([]byte(text)); p.Next(); {
			if want := 1 + strings.Count(text[:p.start], "\n"); p.Line != want {
				t.Fatalf("line %d is numbered %d", want, p.Line)
			}
			if alone := describe(string(p.Text())); p.Err == nil && !slices.Equal(alone, []string{describeLine(&p)}) {
				t.Fatalf("%q is %q alone, and %q in its text", p.Text(), alone, describeLine(&p))
			}
		}
		n := Complete([]byte(text[:cut%uint(len(text)+1)]))
		parts, whole := withoutPlace(append(describe(text[:n]), describe(text[n:])...)), withoutPlace(describe(text))
		if !slices.Equal(parts, whole) {
			t.Fatalf("cut at %d: %q, whole: %q", n, parts, whole)
		}
	})
}

func TestShortNumbersAreReadAsByStrconv(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		pieces := []string{"0", "7", "922337203", "6854775807", "6854775808", "999999", ".", "-", "e"}
		text := []byte(shortcuttest.Pick(random, "-", "0", "9", ".") + shortcuttest.Text(random, 4, pieces...) +
			shortcuttest.Pick(random, "", "i", "u", "i,", " "))
		var got, want Field
		end, err := number(&got, text, 0)
		wantEnd, wantErr := anyNumber(&want, text, 0)
		if !errors.Is(err, wantErr) || err == nil && (end != wantEnd || got.Kind != want.Kind || got.Bits != want.Bits) {
			t.Fatalf("%s: got %v, %v; want %v, %v", text, got, err, want, wantErr)
		}
		if n, end, err := integer(text, 0); err == nil {
			if want, err := strconv.ParseInt(string(text[:end]), 10, 64); err != nil || n != want {
				t.Fatalf("%s as a time: got %d; want %d, %v", text, n, want, err)
			}
		}
	}
}
