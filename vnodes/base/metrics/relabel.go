package metrics

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Relabel returns the new value of a label, given all labels of its series.
type Relabel func(labels map[string]string) string

// RelabeledHandler is like Handler, but replaces the values of a label. Counters that then have the same labels are
// added up. Series of other types are left out if their label changes.
func (r *Registry) RelabeledHandler(label string, relabel Relabel) http.Handler {
	return promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := r.reg.Gather()
		for _, family := range families {
			family.Metric = relabeled(family.GetMetric(), label, relabel)
		}
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.GetMetric()) == 0 }), err
	}), promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes})
}

func relabeled(all []*dto.Metric, label string, relabel Relabel) (kept []*dto.Metric) {
	totals := map[string]*float64{}
	for _, series := range all {
		i := slices.IndexFunc(series.GetLabel(), func(p *dto.LabelPair) bool { return p.GetName() == label })
		if i < 0 {
			return all // the series of a metric have the same label names
		}
		labels := map[string]string{}
		for _, pair := range series.GetLabel() {
			labels[pair.GetName()] = pair.GetValue()
		}
		value := relabel(labels)
		if series.GetCounter() == nil {
			if value == labels[label] {
				kept = append(kept, series)
			}
			continue
		}
		labels[label] = value
		key := fmt.Sprintf("%q", labels)
		if totals[key] == nil {
			totals[key] = new(float64)
			pairs := slices.Clone(series.GetLabel())
			pairs[i] = &dto.LabelPair{Name: &label, Value: &value}
			kept = append(kept, &dto.Metric{Label: pairs, Counter: &dto.Counter{Value: totals[key]}})
		}
		*totals[key] += series.GetCounter().GetValue()
	}
	return kept
}
