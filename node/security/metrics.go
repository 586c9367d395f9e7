package security

import "github.com/nodedb/nodedb/vnodes/base/metrics"

// Measure registers the expiry of the node's certificates. The metric has no series on a node without a certificate.
func (g *Guard) Measure(r *metrics.Registry) {
	r.GaugeVecFunc("nodedb_certificate_expiry_timestamp_seconds",
		"Unix time at which the node's TLS certificate or its CA's certificate expires. Absent without tls_cert.",
		[]string{"certificate"}, func(emit metrics.Emit) {
			if g.certificate == nil {
				return
			}
			own, authority := g.certificate.Expiry()
			if !own.IsZero() {
				emit(float64(own.Unix()), "node")
			}
			if !authority.IsZero() {
				emit(float64(authority.Unix()), "ca")
			}
		})
}
