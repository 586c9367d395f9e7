package bundle

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/google/pprof/profile"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// omitted stands for a value that is not allowed. It shows that there was a value, such as a job's error.
const omitted = "(omitted)"

type object = map[string]any

// allowList names the objects of a JSON document that are kept, by their paths: "" is the document, and "a.b" is the
// member b of its member a. The elements of an array have the array's path.
type allowList map[string]allowed

// allowed selects the strings of an object that are kept. Its numbers, booleans and empty strings are always kept.
type allowed struct {
	text string                                    // names of members, separated by spaces
	also func(o object, member, value string) bool // allows further strings; may be nil
}

// listed reports whether a value is one of some words.
func listed(words string, value any) bool {
	for word := range strings.FieldsSeq(words) {
		if value == word {
			return true
		}
	}
	return false
}

func (l allowList) filter(response []byte) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(response))
	decoder.UseNumber()
	var root object
	if err := decoder.Decode(&root); err != nil {
		return nil, err
	}
	return json.MarshalIndent(l.filterObject("", root), "", "  ")
}

func (l allowList) filterObject(path string, o object) any {
	rule, ok := l[path]
	if !ok {
		return omitted
	}
	kept := object{}
	for member, value := range o {
		kept[member] = l.filterValue(strings.TrimPrefix(path+"."+member, "."), value, func(text string) bool {
			return text == "" || listed(rule.text, member) || rule.also != nil && rule.also(o, member, text)
		})
	}
	return kept
}

func (l allowList) filterValue(path string, value any, allows func(string) bool) any {
	switch v := value.(type) {
	case object:
		return l.filterObject(path, v)
	case string:
		if !allows(v) {
			return omitted
		}
	case []any:
		for i := range v {
			v[i] = l.filterValue(path, v[i], allows)
		}
		if len(v) > 0 && !slices.ContainsFunc(v, func(element any) bool { return element != omitted }) {
			return omitted
		}
	}
	return value
}

// pseudonyms numbers the values of labels that are not allowed, such as role. The series stay distinct, and a value
// has the same number on all nodes.
type pseudonyms struct {
	mu      sync.Mutex
	numbers map[string]int
}

func (p *pseudonyms) of(value string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.numbers == nil {
		p.numbers = map[string]int{}
	}
	if p.numbers[value] == 0 {
		p.numbers[value] = len(p.numbers) + 1
	}
	return fmt.Sprint("omitted-", p.numbers[value])
}

func (p *pseudonyms) filterMetrics(response []byte) ([]byte, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(response))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(families)) {
		for _, series := range families[name].GetMetric() {
			for _, label := range series.GetLabel() {
				if label.GetValue() != "" && !listed(plainLabels, label.GetName()) {
					label.Value = new(p.of(label.GetValue()))
				}
			}
		}
		if _, err := expfmt.MetricFamilyToText(&out, families[name]); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

// filterProfile keeps the call stacks and their counts. It removes the labels of goroutines, which can be any text,
// and the path of the executable.
func filterProfile(response []byte) ([]byte, error) {
	p, err := profile.ParseData(response)
	if err != nil {
		return nil, err
	}
	for _, sample := range p.Sample {
		sample.Label = nil
	}
	for _, mapping := range p.Mapping {
		mapping.File = mapping.File[strings.LastIndexAny(mapping.File, `/\`)+1:]
	}
	var out bytes.Buffer
	err = p.Write(&out)
	return out.Bytes(), err
}
