package httpapi

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// valueRule says which values a Parameter accepts. The zero rule accepts any text.
type valueRule struct {
	numeric, whole bool
	least, most    float64
	choices        []string
}

// NoMaximum is the upper bound of a number that has none.
const NoMaximum = math.MaxFloat64

// Integers restricts a parameter to the whole numbers of a range, which includes its bounds.
func (p Parameter) Integers(least, most float64) Parameter {
	p.rule = valueRule{numeric: true, whole: true, least: least, most: most}
	return p
}

// Numbers is Integers with fractions.
func (p Parameter) Numbers(least, most float64) Parameter {
	p.rule = valueRule{numeric: true, least: least, most: most}
	return p
}

// OneOf restricts a parameter to some words.
func (p Parameter) OneOf(choices ...string) Parameter {
	p.rule = valueRule{choices: choices}
	return p
}

// Required refuses the requests that lack a parameter.
func (p Parameter) Required() Parameter {
	p.required = true
	return p
}

// IntegerOf returns the value of a parameter that was declared with Integers, or a default.
func IntegerOf(r *http.Request, name string, otherwise int) int {
	if n, err := strconv.Atoi(r.URL.Query().Get(name)); err == nil {
		return n
	}
	return otherwise
}

func (v valueRule) accepts(text string) bool {
	if !v.numeric {
		return v.choices == nil || slices.Contains(v.choices, text)
	}
	n, err := strconv.ParseFloat(text, 64)
	return err == nil && n >= v.least && n <= v.most && (!v.whole || strings.Trim(text, "+-0123456789") == "")
}

func (v valueRule) expected() string {
	if !v.numeric {
		return "one of " + strings.Join(v.choices, ", ")
	}
	noun := "a number"
	if v.whole {
		noun = "a whole number"
	}
	if v.most == NoMaximum {
		return fmt.Sprintf("%s of at least %v", noun, v.least)
	}
	return fmt.Sprintf("%s from %v to %v", noun, v.least, v.most)
}

// check leaves an empty value to the handler, for which it usually means the default.
func (p Parameter) check(values []string) *Problem {
	if p.required && len(values) == 0 {
		return invalidf("missing parameter %q (%s): pass it as ?%[1]s=…", p.Name, p.Doc)
	}
	if p.Kind == KindList && len(values) > 0 {
		values = strings.Split(values[0], ",")
	}
	for _, value := range values {
		if value != "" && !p.rule.accepts(value) {
			return invalidf("%s: expected %s, got %.80q", p.Name, p.rule.expected(), value)
		}
	}
	return nil
}

func (route *Route) check(r *http.Request) *Problem {
	for _, parameter := range route.PathParameters {
		if p := parameter.check([]string{r.PathValue(parameter.Name)}); p != nil {
			return p
		}
	}
	values := r.URL.Query()
	for _, parameter := range route.Parameters {
		if p := parameter.check(values[parameter.Name]); p != nil {
			return p
		}
	}
	return nil
}

// checked calls a handler only with the parameters and the values that its route declares.
func (s *Server) checked(route *Route, h http.HandlerFunc) http.HandlerFunc {
	return s.declared(route, func(w http.ResponseWriter, r *http.Request) {
		if p := route.check(r); p != nil {
			s.refuseUnread(w, p)
			return
		}
		h(w, r)
	})
}
