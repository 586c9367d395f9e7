package prometheus

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/types"
)

// entryBytes is charged for each distinct text of a listing, beside the text.
const entryBytes = 64

// texts is a set that is charged to a request.
type texts map[string]struct{}

func (c *call) note(set texts, text []byte) error {
	if _, known := set[string(text)]; known {
		return nil
	}
	if len(set) == MaxSeries {
		return tooManySeries()
	}
	set[string(text)] = struct{}{}
	return c.memory.Charge(entryBytes + len(text))
}

// collect returns the distinct texts that pick finds in the keys of the series that match any selector and have a point
// in the period. also narrows each selector.
func (c *call) collect(ctx context.Context, pick func(set texts, key []byte) error, also ...*labels.Matcher) (texts, int, error) {
	limit, badLimit := c.limit("limit")
	start, end, badPeriod := c.period() // if it is empty, so is the result
	selectors, err := c.selectors()
	if err = cmp.Or(badLimit, badPeriod, err); err != nil {
		return nil, 0, err
	}
	set := texts{}
	for _, matchers := range selectors {
		what := selection{matchers: slices.Concat(matchers, also), start: start, end: end, most: 1}
		if err := c.scan(ctx, what, func(p *point) error { return pick(set, p.key) }); err != nil {
			return nil, 0, unprocessable(err)
		}
	}
	return set, limit, nil
}

func (c *call) series(ctx context.Context) error {
	if len(c.form["match[]"]) == 0 {
		return badData("match[]", "no match[] parameter provided")
	}
	keys, limit, err := c.collect(ctx, c.note)
	if err != nil {
		return err
	}
	var list []labels.Labels
	var builder labels.ScratchBuilder
	for key := range keys {
		list = append(list, labelsOf(&builder, []byte(key)))
		delete(keys, key)
	}
	slices.SortFunc(list, labels.Compare)
	array(&c.out, truncated(c, list, limit), c.out.labels)
	return nil
}

func (c *call) labelNames(ctx context.Context) error {
	names, limit, err := c.collect(ctx, func(set texts, key []byte) (err error) {
		for name, value := range keyfilter.Tags(key) {
			if len(name) > 0 && len(value) > 0 && err == nil {
				err = c.note(set, name)
			}
		}
		return err
	})
	array(&c.out, truncated(c, slices.Sorted(maps.Keys(names)), limit), c.out.text)
	return err
}

func (c *call) labelValues(ctx context.Context) error {
	name := c.Label
	if strings.HasPrefix(name, "U__") { // how clients put a name such as a/b into a path
		name = model.UnescapeName(name, model.ValueEncodingEscaping)
	}
	if !utf8.ValidString(name) {
		return badData("name", "a label name must be UTF-8")
	}
	values, limit, err := c.collect(ctx, func(set texts, key []byte) error {
		value, _ := keyfilter.Find(key, name)
		return c.note(set, value)
	}, &labels.Matcher{Type: labels.MatchNotEqual, Name: name})
	array(&c.out, truncated(c, slices.Sorted(maps.Keys(values)), limit), c.out.text)
	return err
}

// description is what is known of a metric. Targets may disagree, so a metric can have several.
type description struct {
	Type string `json:"type"`
	Unit string `json:"unit"`
	Help string `json:"help"`
}

func (c *call) metadata(ctx context.Context) error {
	limit, badLimit := c.limitOfMetadata("limit")
	each, badEach := c.limitOfMetadata("limit_per_metric")
	help, err := c.column(helpColumn, types.Varchar)
	if err = cmp.Or(badLimit, badEach, err); err != nil {
		return err
	}
	what := selection{start: -farthest, end: farthest}
	if metric := c.form.Get("metric"); metric != "" {
		what.matchers = []*labels.Matcher{{Type: labels.MatchEqual, Name: model.MetricNameLabel, Value: metric}}
	}
	found := map[string][]description{}
	err = c.scan(ctx, what, func(p *point) error {
		tag := func(name string) string {
			value, _ := keyfilter.Find(p.key, name)
			return string(value)
		}
		text, _ := p.value(help)
		metric, d := tag(model.MetricNameLabel), description{tag(typeTag), tag(unitTag), string(text.Value)}
		if !p.first { // a later day of the same series
			found[metric][len(found[metric])-1] = d
			return nil
		}
		found[metric] = append(found[metric], d)
		return c.memory.Charge(seriesBytes + labelCopies*(len(p.key)+len(d.Help)))
	})
	c.out.raw("{")
	metrics := slices.Sorted(maps.Keys(found))
	for i, metric := range metrics[:min(len(metrics), limit)] {
		if i > 0 {
			c.out.raw(",")
		}
		c.out.text(metric)
		c.out.raw(":")
		c.out.marshal(found[metric][:min(len(found[metric]), each)])
	}
	c.out.raw("}")
	return unprocessable(err)
}
