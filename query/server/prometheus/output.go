package prometheus

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// output is a response's JSON. Once its meter has refused a charge it takes no more, and the meter has the error.
type output struct {
	bytes  []byte
	memory *budget.Meter
}

// room reserves so many more bytes.
func (o *output) room(n int) bool {
	if n <= cap(o.bytes)-len(o.bytes) {
		return true
	}
	more := n + cap(o.bytes)/2
	if o.memory.Charge(more+cap(o.bytes)/2) != nil { // the old buffer lives until it is collected
		return false
	}
	o.bytes = slices.Grow(o.bytes, more)
	return true
}

func (o *output) raw(s string) {
	if o.room(len(s)) {
		o.bytes = append(o.bytes, s...)
	}
}

func (o *output) text(s string) {
	plain := !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' })
	if !plain {
		o.marshal(s)
	} else if o.room(len(s) + 2) {
		o.bytes = append(append(append(o.bytes, '"'), s...), '"')
	}
}

func (o *output) marshal(v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // only strings, and Prometheus' types that write their numbers as strings
	}
	if o.room(len(b)) {
		o.bytes = append(o.bytes, b...)
	}
}

// array writes each element of a list with write.
func array[E any](o *output, list []E, write func(E)) {
	o.raw("[")
	for i := 0; i < len(list) && o.memory.Err() == nil; i++ {
		if i > 0 {
			o.raw(",")
		}
		write(list[i])
	}
	o.raw("]")
}

// notes writes a further member of the response, unless it is empty.
func (o *output) notes(name string, list []string) {
	if len(list) > 0 {
		o.raw(`,"` + name + `":`)
		array(o, list, o.text)
	}
}

func (o *output) labels(set labels.Labels) {
	separator := ""
	o.raw("{")
	set.Range(func(l labels.Label) {
		o.raw(separator)
		o.text(l.Name)
		o.raw(":")
		o.text(l.Value)
		separator = ","
	})
	o.raw("}")
}

// point writes [seconds, "value"]. Very large and very small values have an exponent.
func (o *output) point(p promql.FPoint) {
	const longest = 80
	if !o.room(longest) {
		return
	}
	form := byte('f')
	if size := math.Abs(p.F); size != 0 && (size < 1e-6 || size >= 1e21) {
		form = 'e'
	}
	o.bytes = strconv.AppendFloat(append(o.bytes, '['), float64(p.T)/1000, 'f', -1, 64)
	o.bytes = append(strconv.AppendFloat(append(o.bytes, `,"`...), p.F, form, -1, 64), `"]`...)
}

func (o *output) histogram(p promql.HPoint) { o.marshal(p) }

func (o *output) result(value parser.Value) {
	o.raw(`{"resultType":"` + string(value.Type()) + `","result":`)
	switch v := value.(type) {
	case promql.Matrix:
		array(o, v, o.series)
	case promql.Vector:
		array(o, v, o.sample)
	default:
		o.marshal(v)
	}
	o.raw("}")
}

func (o *output) series(s promql.Series) {
	o.raw(`{"metric":`)
	o.labels(s.Metric)
	if len(s.Floats) > 0 {
		o.raw(`,"values":`)
		array(o, s.Floats, o.point)
	}
	if len(s.Histograms) > 0 {
		o.raw(`,"histograms":`)
		array(o, s.Histograms, o.histogram)
	}
	o.raw("}")
}

func (o *output) sample(s promql.Sample) {
	o.raw(`{"metric":`)
	o.labels(s.Metric)
	if s.H == nil {
		o.raw(`,"value":`)
		o.point(promql.FPoint{T: s.T, F: s.F})
	} else {
		o.raw(`,"histogram":`)
		o.histogram(promql.HPoint{T: s.T, H: s.H})
	}
	o.raw("}")
}
